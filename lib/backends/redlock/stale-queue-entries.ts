import type { Clock, Timer } from '../../common/time/clock.js';
import type { Claim } from '../../spi/lock-backend.js';
import type { Voter } from './voter.js';

/** The previous holder's release may still be on its way to a node, which then hands the new holder a spare vote. */
const GRACE_MS = 5;

interface StaleEntries {
  /** Those of the voters. */
  readonly indexes: Set<number>;
  timer: Timer;
}

/**
 * Removes a new holder from the wait queues of the nodes that have not voted for it. After a forced release and another
 * holder, a handoff on such a node could give it a majority again, which would hide its loss.
 *
 * The holder would then lack those votes until its first renewal, and the failure of one other node would cost it the
 * lock. So it renews early, which restores them.
 */
export class StaleQueueEntries {
  private readonly byOwner = new Map<string, StaleEntries>();

  /** @param nodeTimeoutMs by then, the previous holder's release has reached every node that responds */
  constructor(
    private readonly clock: Clock,
    private readonly voters: readonly Voter[],
    private readonly nodeTimeoutMs: number,
    private readonly revalidate: (owner: string) => void,
  ) {}

  removeSoon(claim: Claim, index: number): void {
    const indexes = this.byOwner.get(claim.owner)?.indexes ?? new Set();
    this.cancel(claim.owner);
    const entries: StaleEntries = {
      indexes: indexes.add(index),
      timer: this.clock.setTimer(() => this.remove(claim, entries), GRACE_MS, true),
    };
    this.byOwner.set(claim.owner, entries);
  }

  /** Call before a request that removes or renews the owner's entries itself. */
  cancel(owner: string): void {
    this.byOwner.get(owner)?.timer.clear();
    this.byOwner.delete(owner);
  }

  close(): void {
    for (const owner of this.byOwner.keys()) this.cancel(owner);
  }

  private remove(claim: Claim, entries: StaleEntries): void {
    for (const index of entries.indexes) this.voters[index]?.dequeue(claim);
    // An unrenewed lease would only be inspected, which restores nothing and takes an adopter's release for a loss.
    if (claim.firm) return this.cancel(claim.owner);
    entries.indexes.clear();
    const renew = (): void => {
      this.byOwner.delete(claim.owner);
      this.revalidate(claim.owner);
    };
    entries.timer = this.clock.setTimer(renew, this.nodeTimeoutMs, true);
  }
}
