import type { Scope } from '../context/context.js';
import type { HeldLock } from '../lease/held-lock.js';
import type { HeldLease } from '../lease/lease.js';
import { WaitList } from './wait-list.js';

const all = new WeakMap<HeldLock, LockOwners>();

/**
 * The running calls and the boundaries that own one held lock. They are one holder to the server, so only this process
 * can keep them apart. The rule is that of nested transactions: a call may enter when every owner encloses it.
 */
export class LockOwners {
  readonly waiters = new WaitList();
  /** Each owner, with the calls around it that hold this lock. A call is represented by its lease, once it has one. */
  private readonly owners = new Map<object, readonly HeldLease[]>();

  static of(hold: HeldLock): LockOwners {
    let owners = all.get(hold);
    if (!owners) all.set(hold, (owners = new LockOwners()));
    return owners;
  }

  /** The kind of boundary that keeps a lock whose calls have all returned. */
  static retainerOf(hold: HeldLock): 'transaction' | 'request' | undefined {
    const owners = [...(all.get(hold)?.owners.keys() ?? [])];
    if (owners.length === 0 || !owners.every((owner) => 'retain' in owner)) return undefined;
    return owners.every((owner) => 'encloses' in owner) ? 'request' : 'transaction';
  }

  /**
   * Whether an owner keeps a call out. Owners outside the call around it were checked when that call entered.
   *
   * @param holder the innermost call around it that holds the lock
   * @param boundaries those around it
   */
  excludes(holder: Scope | undefined, boundaries: readonly object[]): boolean {
    for (const [owner, within] of this.owners)
      if (!boundaries.includes(owner) && (!holder || within.includes(holder.lease))) return true;
    return false;
  }

  /** Returns false if it is an owner already. */
  add(owner: object, within: readonly Scope[]): boolean {
    if (this.owners.has(owner)) return false;
    this.owners.set(
      owner,
      within.map(({ lease }) => lease),
    );
    return true;
  }

  /**
   * Adds running calls, innermost first, until their leases end. A call that got the lock from the server is added
   * only when another one needs to know, which most never do.
   */
  addCalls(holders: readonly Scope[]): void {
    for (const [index, { lease }] of [...holders.entries()].reverse())
      if (this.add(lease, holders.slice(index + 1))) lease.onEnd(() => this.remove(lease));
  }

  /** Hands the entry of an acquisition to its lease. */
  transfer(attempt: object, lease: HeldLease): void {
    const within = this.owners.get(attempt);
    if (!within) return;
    this.owners.delete(attempt);
    this.owners.set(lease, within);
    lease.onEnd(() => this.remove(lease));
  }

  remove(owner: object): void {
    if (this.owners.delete(owner)) this.waiters.wake();
  }
}
