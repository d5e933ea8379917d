/** Enforces TTLs on the client, for servers that only expire whole sessions or leases. */
import type { Clock, Timer } from '../../common/time/clock.js';

export const REMOVAL_RETRY_MS = 250;
/** A timer that fires later than this indicates a process pause. */
const LATE_MS = 50;

/** A server-side object that this process deletes when it expires. */
export interface Expiring {
  expiresAtMs: number;
  /** Undefined for a waiter, which depends on heartbeats. */
  readonly held: unknown;
  /** Whether a request is in flight. */
  readonly isBusy: boolean;
  end(): Promise<unknown>;
}

/** Uses one timer for all items, and calls `end` repeatedly until an expired item is no longer listed. */
export class ExpiryScheduler {
  private timer: Timer | undefined;
  private timerAtMs = Infinity;
  private isClosed = false;

  constructor(
    private readonly clock: Clock,
    private readonly items: () => Iterable<Expiring>,
  ) {}

  /** Ensures a check no later than `atMs`. */
  add(atMs: number): void {
    if (this.isClosed || atMs >= this.timerAtMs) return;
    this.timer?.clear();
    this.timerAtMs = atMs;
    this.timer = this.clock.setTimer(() => this.tick(), atMs - this.clock.now(), true);
  }

  close(): void {
    this.isClosed = true;
    this.timer?.clear();
  }

  private tick(): void {
    const nowMs = this.clock.now();
    const isLate = nowMs - this.timerAtMs > LATE_MS;
    this.timerAtMs = Infinity;
    let nextMs = Infinity;
    for (const item of this.items()) {
      // Waiters could not send heartbeats during the pause.
      if (isLate && item.held === undefined)
        item.expiresAtMs = Math.max(item.expiresAtMs, nowMs + REMOVAL_RETRY_MS);
      if (item.expiresAtMs <= nowMs) {
        item.expiresAtMs = nowMs + REMOVAL_RETRY_MS;
        // The next check retries a failure.
        if (!item.isBusy) item.end().catch(() => undefined);
      }
      nextMs = Math.min(nextMs, item.expiresAtMs);
    }
    if (nextMs < Infinity) this.add(nextMs);
  }
}
