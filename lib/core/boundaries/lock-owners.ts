import type { Scope } from '../context/context.js';
import type { HeldLock } from '../lease/held-lock.js';
import type { HeldLease } from '../lease/lease.js';
import { contains, type AnyBoundary } from './transaction-boundaries.js';
import { WaitList } from './wait-list.js';

const all = new WeakMap<HeldLock, LockOwners>();

/**
 * The running calls and the boundaries that own one held lock. They are one holder to the server, so only this process
 * can keep them apart. The rule is that of nested transactions: a call may enter when every owner encloses it.
 *
 * A "boundary" is a request or transaction that keeps the locks of its calls until it ends. A "pass" is an acquisition
 * in progress, which stands in for its call until the call has a lease.
 */
export class LockOwners {
  readonly waiters = new WaitList();
  /** Maps each owner (a pass, a call's lease or a boundary) to the leases of the calls around it that hold this lock. */
  private readonly owners = new Map<object, readonly HeldLease[]>();

  /** The owners of a lock, created on first use. */
  static of(hold: HeldLock): LockOwners {
    let owners = all.get(hold);
    if (!owners) all.set(hold, (owners = new LockOwners()));
    return owners;
  }

  /**
   * The kind of boundary that keeps a lock whose calls have all returned, for holder reports. Returns `transaction` if
   * both kinds keep the lock, and undefined if no boundary does or a call still owns it.
   */
  static retainerOf(hold: HeldLock): 'transaction' | 'request' | undefined {
    const owners = [...(all.get(hold)?.owners.keys() ?? [])];
    // Boundaries have `retain`, and requests also `encloses`. `instanceof` would miss those of another loaded copy.
    if (owners.length === 0 || !owners.every((owner) => 'retain' in owner)) return undefined;
    return owners.every((owner) => 'encloses' in owner) ? 'request' : 'transaction';
  }

  /**
   * The owners for which a new call has to wait. A call never waits for its own boundaries. A nested call waits only for
   * the owners inside its parent, because the parent has already waited for all others.
   *
   * @param parent the innermost call around the new call that holds the lock
   * @param boundaries the boundaries around the new call
   */
  blocking(parent: Scope | undefined, boundaries: readonly object[]): object[] {
    const blocking: object[] = [];
    for (const [owner, outerLeases] of this.owners)
      if (!boundaries.includes(owner) && (!parent || outerLeases.includes(parent.lease)))
        blocking.push(owner);
    return blocking;
  }

  /**
   * Adds an owner, and returns whether it is new.
   *
   * @param outerCalls the calls around the owner that hold this lock
   */
  add(owner: object, outerCalls: readonly Scope[]): boolean {
    if (this.owners.has(owner)) return false;
    const outerLeases = outerCalls.map(({ lease }) => lease);
    this.owners.set(owner, outerLeases);
    return true;
  }

  /** Adds a running call as an owner until its lease ends. */
  addLease(lease: HeldLease, outerCalls: readonly Scope[]): void {
    if (this.add(lease, outerCalls)) lease.onEnd(() => this.remove(lease));
  }

  /**
   * Adds a chain of nested calls as owners. To save work, a call that got the lock from the server is not added until
   * another call shares the lock.
   *
   * @param calls innermost first, so that the rest of the list surrounds each call
   */
  addCalls(calls: readonly Scope[]): void {
    // The outermost entry must win if a lease appears twice, as it does for the subscriber of a locked Observable.
    for (const [index, { lease }] of [...calls.entries()].reverse())
      this.addLease(lease, calls.slice(index + 1));
  }

  /** Replaces a pass with the lease that it has obtained, without letting a waiter enter in between. */
  transfer(pass: object, lease: HeldLease): void {
    const outerLeases = this.owners.get(pass);
    if (!outerLeases) return;
    this.owners.delete(pass);
    this.owners.set(lease, outerLeases);
    lease.onEnd(() => this.remove(lease));
  }

  /** Removes an owner, and lets the waiters try again. */
  remove(owner: object): void {
    if (this.owners.delete(owner)) this.waiters.wake();
  }
}

/**
 * Makes the boundary an owner of a lock until the boundary ends, which keeps out the calls that are not inside it.
 *
 * @param outerCalls the running calls that hold the lock around the retained call
 */
export function addBoundaryOwner(hold: HeldLock, boundary: AnyBoundary, outerCalls: readonly Scope[]): void {
  const owners = LockOwners.of(hold);
  // The boundary's other calls can now reach the lock, and must wait for these calls too.
  owners.addCalls(outerCalls);
  const aroundBoundary = outerCalls.filter((call) => !contains(boundary, call));
  if (owners.add(boundary, aroundBoundary)) boundary.onRelease(() => owners.remove(boundary));
}
