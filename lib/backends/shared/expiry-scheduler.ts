import type { Clock, Timer } from '../../common/clock.js';

/** What could not be removed is tried again after that. */
export const REMOVAL_RETRY_MS = 250;
/** A timer that is later than that says that this process stood still, and with it whoever was to show life. */
const LATE_MS = 50;

/** Something on the servers that this process removes at its time. */
export interface Expiring {
  expiresAtMs: number;
  /** Undefined while it lasts by signs of life, of which there are none while this process stands still. */
  readonly held: unknown;
  /** Whether a step of it is under way. */
  readonly isBusy: boolean;
  end(): Promise<unknown>;
}

/** Ends each thing at its time, by one timer for all, and tries again for as long as it is there. */
export class ExpiryScheduler {
  private timer: Timer | undefined;
  private timerAtMs = Infinity;
  private isClosed = false;

  constructor(
    private readonly clock: Clock,
    private readonly items: () => Iterable<Expiring>,
  ) {}

  /** Something is due then. */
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
      // those who wait had no chance to show life
      if (isLate && item.held === undefined)
        item.expiresAtMs = Math.max(item.expiresAtMs, nowMs + REMOVAL_RETRY_MS);
      if (item.expiresAtMs <= nowMs) {
        item.expiresAtMs = nowMs + REMOVAL_RETRY_MS;
        // what fails is tried again
        if (!item.isBusy) item.end().catch(() => undefined);
      }
      nextMs = Math.min(nextMs, item.expiresAtMs);
    }
    if (nextMs < Infinity) this.add(nextMs);
  }
}
