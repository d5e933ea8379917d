import type { Claim } from '../../spi/lock-backend.js';
import { ExpiringSet } from '../../common/expiring-set.js';

/** A claim that took longer than that on its way cannot be in flight any more. */
const TOMBSTONE_TTL_MS = 60_000;
const MAX_ABANDONED = 50_000;
const MAX_RELEASED = 1_000;

/** The owners who gave up or gave back a key of late: what to answer, should something of theirs arrive once more. */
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

/** An owner may have claims on several keys; neither keys nor owners have spaces. */
function claimId({ key, owner }: Claim): string {
  return `${key} ${owner}`;
}
