/** Remembers recently abandoned and released claims, to recognize late or repeated requests. */
import type { Claim } from '../../spi/lock-backend.js';
import { ExpiringSet } from '../../common/collections/expiring-set.js';

/** No request stays in flight for longer. */
export const TOMBSTONE_TTL_MS = 60_000;
const MAX_ABANDONED = 50_000;
const MAX_RELEASED = 1_000;

export class OwnerTombstones {
  private readonly abandoned = new ExpiringSet(TOMBSTONE_TTL_MS, MAX_ABANDONED);
  private readonly released = new ExpiringSet(TOMBSTONE_TTL_MS, MAX_RELEASED);

  get size(): number {
    return this.abandoned.size + this.released.size;
  }

  markAbandoned(claim: Claim, nowMs: number): void {
    this.abandoned.add(claimId(claim), nowMs);
  }

  hasAbandoned(claim: Claim, nowMs: number): boolean {
    return this.abandoned.size > 0 && this.abandoned.has(claimId(claim), nowMs);
  }

  markReleased(claim: Claim, nowMs: number): void {
    this.released.add(claimId(claim), nowMs);
  }

  hasReleased(claim: Claim, nowMs: number): boolean {
    return this.released.has(claimId(claim), nowMs);
  }
}

/** Unambiguous, because neither keys nor owners contain spaces. */
export function claimId({ key, owner }: Claim): string {
  return `${key} ${owner}`;
}
