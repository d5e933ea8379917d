import type { Observable } from 'rxjs';
import type { Lease } from '../../core/lease/lease.interface.js';
import { HeldLease } from '../../core/lease/lease.js';
import { isFromPromise } from '../../nest/invocation/promise-source.js';

/**
 * Decides whether a method's Observable can serve a subscriber under a later lock. Reusing it repeats none of the
 * method's work. But if it may rely on outdated checks, or on the first lease, the method must be called again.
 */
export class ReusableResult {
  private isOutdated: boolean;
  private readonly hasReadLease: boolean;
  private leaseCounts: (() => number)[] = [];

  /**
   * Call as soon as the method has returned.
   *
   * @param isAsync whether the method can have checked a database, which any instance may change
   */
  constructor(
    private readonly result: Observable<unknown>,
    private readonly lease: Lease,
    isAsync: boolean,
  ) {
    this.isOutdated = isAsync;
    this.hasReadLease = lease instanceof HeldLease && lease.wasValueRead;
  }

  onFailedAttempt(): void {
    this.isOutdated = true;
  }

  /** Called when the first lock ends without a subscriber. */
  onUnusedLock(): void {
    if (this.lease instanceof HeldLease) this.leaseCounts = this.lease.countLaterLeases();
  }

  /** Returns the Observable for the subscriber that holds `next`, unless the method must be called again. */
  reuse(next: Lease): Observable<unknown> | undefined {
    const { lease, result } = this;
    // One of the later leases is the subscriber's own.
    const hadOtherHolder = this.leaseCounts.splice(0).some((count) => count() > 1);
    // The work of `from(promise)` has started under the first lock, and another call would start it again.
    this.isOutdated ||= (hadOtherHolder || this.hasReadLease) && !isFromPromise(result);
    if (this.isOutdated || (lease instanceof HeldLease && lease.loss)) return undefined;
    if (lease instanceof HeldLease && !lease.held) lease.successor = next;
    return result;
  }
}
