import type { Clock } from '../../../common/time/clock.js';
import { evictOldest } from '../../../common/collections/evict-oldest.js';

/** A quarter of the default `callTimeout`. */
const MAX_DELAY_MS = 250;
/** The share of the delay that remains after each successful write. */
const DECAY = 0.8;
const MAX_DOCUMENTS = 1_000;

/**
 * Makes the winner of a contended document yield before its next update, for about as long as it recently lost to
 * conflicts. Backing off the losers instead would let a busy winner starve them until they time out.
 */
export class ContentionPacer {
  private readonly contended = new Map<string, { readonly delayMs: number; readonly untilMs: number }>();

  constructor(private readonly clock: Clock) {}

  /** The time until the next attempt may start. */
  delayMs(name: string): number {
    const untilMs = this.contended.get(name)?.untilMs ?? -Infinity;
    return Math.max(untilMs - this.clock.now(), 0);
  }

  onConflict(name: string, attemptMs: number): void {
    const delayMs = Math.min((this.contended.get(name)?.delayMs ?? 0) + attemptMs, MAX_DELAY_MS);
    this.contended.set(name, { delayMs, untilMs: -Infinity });
    evictOldest(this.contended, MAX_DOCUMENTS);
  }

  onWritten(name: string): void {
    const delayMs = this.contended.get(name)?.delayMs ?? 0;
    if (delayMs < 1) this.contended.delete(name);
    else this.contended.set(name, { delayMs: delayMs * DECAY, untilMs: this.clock.now() + delayMs });
  }
}
