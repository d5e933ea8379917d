import type { Clock, Timer } from '../../../common/time/clock.js';
import type { Claim } from '../../../spi/lock-backend.js';

const MIN_DELAY_MS = 2;
const MAX_DELAY_MS = 250;

/**
 * Retries the claims that a guarded transaction blocks, with exponential backoff. Nothing announces the end of that
 * transaction, which is usually near, and a poll would always tell them to retry.
 */
export class BlockedClaims {
  private readonly retries = new WeakMap<Claim, { delayMs: number; timer?: Timer }>();

  has(claim: Claim): boolean {
    return this.retries.has(claim);
  }

  /** Records one more blocked attempt. */
  add(claim: Claim): void {
    const last = this.retries.get(claim);
    last?.timer?.clear();
    this.retries.set(claim, { delayMs: last ? Math.min(MAX_DELAY_MS, last.delayMs * 2) : MIN_DELAY_MS });
  }

  /** Does nothing unless the claim is blocked. */
  schedule(claim: Claim, clock: Clock, retry: () => void): void {
    const next = this.retries.get(claim);
    if (next) next.timer ??= clock.setTimer(retry, next.delayMs, true);
  }

  delete(claim: Claim): void {
    this.retries.get(claim)?.timer?.clear();
    this.retries.delete(claim);
  }
}
