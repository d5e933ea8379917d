import type { Clock } from '../../../common/time/clock.js';
import { settledWithin } from '../../../common/time/timeouts.js';
import type { Claim } from '../../../spi/lock-backend.js';

/** How long a renewal waits for its row. Less than the response timeout. */
const WAIT_S = 3;
/** On the only connection, all other requests wait too. */
const SOLE_WAIT_S = 1;
/** The share of its TTL by which the confirmation of another lease may be delayed. */
const TTL_FRACTION = 1 / 8;
/** The digit of a lease whose row was locked. */
const SKIPPED = '2';

/**
 * Renews the leases that a batch has skipped, each in a request that waits for its row. Overlapping guarded transactions
 * would otherwise never leave the row free. These requests use at most half of the connections.
 */
export class GuardedRenewals {
  /** The owners whose requests are in flight. */
  private readonly waiting = new Set<string>();
  private readonly triedAtMs = new WeakMap<Claim, number>();

  /** @param send resolves to the lease's digit */
  constructor(
    private readonly clock: Clock,
    private readonly poolSize: number,
    private readonly send: (claim: Claim, waitS: number) => Promise<string>,
  ) {}

  /** Never rejects. Returns the batch's digits, updated for the leases that were settled in time. */
  async complete(claims: readonly Claim[], reply: string): Promise<readonly string[]> {
    const digits = reply.split('');
    const skipped = [...claims.entries()].filter(([nth]) => digits[nth] === SKIPPED);
    if (skipped.length === 0) return digits;
    const waitS = this.poolSize > 1 ? WAIT_S : SOLE_WAIT_S;
    const limitMs = claims
      .filter((_, nth) => digits[nth] !== SKIPPED)
      .reduce((least, { ttlMs }) => Math.min(least, ttlMs * TTL_FRACTION), waitS * 1_000);
    // Least recently tried first, so that a long transaction does not starve the other leases.
    const queue = skipped
      .filter(([, { owner }]) => !this.waiting.has(owner))
      .sort(([, a], [, b]) => (this.triedAtMs.get(a) ?? 0) - (this.triedAtMs.get(b) ?? 0));
    const slots = Math.max(1, Math.floor(this.poolSize / 2)) - this.waiting.size;
    const work = async (): Promise<void> => {
      for (let next = queue.shift(); next; next = queue.shift())
        digits[next[0]] = await this.renew(next[1], waitS);
    };
    await settledWithin(this.clock, limitMs, Promise.all(Array.from({ length: slots }, work)));
    queue.length = 0;
    return [...digits];
  }

  private async renew(claim: Claim, waitS: number): Promise<string> {
    this.waiting.add(claim.owner);
    this.triedAtMs.set(claim, this.clock.now());
    try {
      return await this.send(claim, waitS);
    } catch {
      // The caller reports an unconfirmed renewal, and repeats it.
      return SKIPPED;
    } finally {
      this.waiting.delete(claim.owner);
    }
  }
}
