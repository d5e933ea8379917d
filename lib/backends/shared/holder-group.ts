import type { Claim, LockMode } from '../../spi/lock-backend.js';

/** What of a claim decides whom it can hold a key with. */
export type Share = Pick<Claim, 'mode' | 'take' | 'of'>;

/** What the claims that hold one key together amount to, and the rule of who may join them. */
export class HolderGroup {
  mode: LockMode | undefined;
  /** Permits that exist, by the smallest claim; 1 when exclusive, 0 when shared. */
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
  admits(claim: Share): boolean {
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

  /** Adds the claim if it is admitted; says whether. */
  tryAdd(claim: Share): boolean {
    if (!this.admits(claim)) return false;
    this.add(claim);
    return true;
  }
}
