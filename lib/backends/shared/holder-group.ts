/** The compatibility rules of exclusive, shared and semaphore claims. */
import type { Claim, LockMode } from '../../spi/lock-backend.js';

export type Share = Pick<Claim, 'mode' | 'take' | 'of'>;

/** Summarizes the claims that hold a key together. */
export class HolderGroup {
  mode: LockMode | undefined;
  /** The smallest permit limit among the claims; 1 if exclusive, 0 if shared. */
  of = 0;
  private taken = 0;

  static of(claims: Iterable<Share>): HolderGroup {
    const group = new HolderGroup();
    for (const claim of claims) group.add(claim);
    return group;
  }

  copy(): HolderGroup {
    const copy = new HolderGroup();
    copy.mode = this.mode;
    copy.of = this.of;
    copy.taken = this.taken;
    return copy;
  }

  /** Whether this claim may hold the key together with all the others. */
  canGrant(claim: Share): boolean {
    if (this.mode === undefined) return claim.mode !== 'permits' || claim.take <= claim.of;
    if (this.mode !== claim.mode) return false;
    if (claim.mode === 'permits') return this.taken + claim.take <= Math.min(this.of, claim.of);
    return claim.mode === 'shared';
  }

  add(claim: Share): void {
    this.of = this.mode === undefined ? claim.of : Math.min(this.of, claim.of);
    this.mode = claim.mode;
    this.taken += claim.take;
  }

  /** Adds the claim if it is compatible. */
  tryAdd(claim: Share): boolean {
    if (!this.canGrant(claim)) return false;
    this.add(claim);
    return true;
  }
}
