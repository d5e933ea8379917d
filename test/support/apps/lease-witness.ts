import type { Lease } from '../../../lib/core/lease/lease.interface.js';
import { fenceRegressions, overlapsOf, type PerceivedHold } from '../../faults/checkers/overlaps.js';
import { EXCLUSIVE, type Share } from '../../faults/checkers/share.js';

interface Seen extends PerceivedHold {
  readonly lease: Lease;
  untilMs: number;
}

/**
 * Records each lease from acquisition to release or reported loss. Uses logical time, because events at one instant of
 * a manual clock are still ordered.
 */
export class LeaseWitness {
  /** The number of acquisitions; an empty history proves nothing. */
  seen = 0;
  private moment = 0;
  private readonly beliefs: Seen[] = [];

  /** Describes each violation of mutual exclusion or fencing token order. */
  get violations(): string[] {
    const doubles = overlapsOf(this.beliefs).map(({ key, who }) => `${key}: ${who.join(' together with ')}`);
    return [...doubles, ...fenceRegressions(this.beliefs)];
  }

  /** Records an acquisition. */
  hold(lease: Lease, share: Share = EXCLUSIVE, sharesGrant = false): void {
    this.seen++;
    if (!lease.held) return;
    const fromMs = ++this.moment;
    const who = `${share.mode} ${share.take}/${share.of}`;
    for (const [key, fence] of lease.fences)
      this.beliefs.push({ lease, key, who, fence, share, sharesGrant, fromMs, untilMs: Infinity });
    lease.signal.addEventListener('abort', () => this.end(lease), { once: true });
  }

  /** Records a lease that continues an exclusive grant, through reentrancy or a handle. */
  join(lease: Lease): void {
    this.hold(lease, EXCLUSIVE, true);
  }

  /** To be called right before the release. */
  end(lease: Lease): void {
    this.moment++;
    for (const belief of this.beliefs)
      if (belief.lease === lease) belief.untilMs = Math.min(belief.untilMs, this.moment);
  }
}
