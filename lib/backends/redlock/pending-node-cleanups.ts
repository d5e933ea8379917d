import type { Clock } from '../../common/time/clock.js';
import { evictOldest } from '../../common/collections/evict-oldest.js';

const MAX_PENDING = 10_000;

interface Cleanup {
  readonly untilMs: number;
  readonly run: () => Promise<unknown>;
}

/** Removes votes that a lost connection may have orphaned on one node. Beyond the limit, they are left to expire. */
export class PendingNodeCleanups {
  private readonly pending = new Map<string, Cleanup>();

  constructor(private readonly clock: Clock) {}

  /** Runs a cleanup now, and keeps it for the next reconnect if it fails. */
  run(name: string, ttlMs: number, run: () => Promise<unknown>): void {
    run().catch(() => this.add(name, ttlMs, run));
  }

  /** Replaces an earlier cleanup with the same name. */
  add(name: string, ttlMs: number, run: () => Promise<unknown>): void {
    this.pending.delete(name);
    this.pending.set(name, { untilMs: this.clock.now() + ttlMs, run });
    evictOldest(this.pending, MAX_PENDING);
  }

  /** Call after a reconnect. */
  retryAll(): void {
    const nowMs = this.clock.now();
    const pending = [...this.pending];
    this.pending.clear();
    for (const [name, cleanup] of pending) {
      if (cleanup.untilMs <= nowMs) continue;
      cleanup.run().catch(() => this.add(name, cleanup.untilMs - this.clock.now(), cleanup.run));
    }
  }
}
