import type { Clock, Timer } from '../../common/time/clock.js';
import type { Claim } from '../../spi/lock-backend.js';
import type { Voter } from './voter.js';

/** Usually, the previous holder's release or the new holder's own removes the entries by then, without a request. */
const GRACE_MS = 5;

/**
 * Removes a new holder from the wait queues of the nodes that have not voted for it. After a forced release and another
 * holder, a handoff on such a node could give it a majority again, which would hide its loss.
 */
export class StaleQueueEntries {
  private readonly byOwner = new Map<string, { readonly indexes: Set<number>; readonly timer: Timer }>();

  constructor(
    private readonly clock: Clock,
    private readonly voters: readonly Voter[],
  ) {}

  /**
   * @param fence exceeds the tokens of all earlier holders, and not the claim's own
   * @param index that of the node's voter
   */
  removeSoon(claim: Claim, fence: number, index: number): void {
    const pending = this.byOwner.get(claim.owner);
    if (pending) return void pending.indexes.add(index);
    const indexes = new Set([index]);
    const remove = (): void => {
      this.byOwner.delete(claim.owner);
      for (const each of indexes) this.voters[each]?.dequeue(claim, fence);
    };
    this.byOwner.set(claim.owner, { indexes, timer: this.clock.setTimer(remove, GRACE_MS, true) });
  }

  /** Call before a request that removes or renews the owner's entries itself. */
  cancel(owner: string): void {
    this.byOwner.get(owner)?.timer.clear();
    this.byOwner.delete(owner);
  }

  close(): void {
    for (const owner of this.byOwner.keys()) this.cancel(owner);
  }
}
