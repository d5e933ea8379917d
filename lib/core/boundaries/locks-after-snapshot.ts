import type { HeldLock } from '../lease/held-lock.js';
import type { HeldLease } from '../lease/lease.js';
import { runningLeases } from './running-leases.js';

/**
 * The exclusive locks that are newer than one transaction's snapshot. A read from that snapshot under such a lock can
 * miss the writes of the lock's previous holder.
 *
 * @example
 * await tx.query('SELECT …'); // takes the snapshot under REPEATABLE READ
 * await locks.using('a', () => tx.query('SELECT stock …'));
 */
export class LocksAfterSnapshot {
  private readonly holds = new WeakSet<HeldLock>();
  /** The leases on those locks, each with the first such key. */
  private readonly keys = new WeakMap<HeldLease, string>();
  /** Those from `acquire()` that have not ended. They have no async context, so every read counts as under them. */
  private readonly acquired = new Set<HeldLease>();

  /** The key of such a lock around the running code, if there is one. */
  get keyAroundCaller(): string | undefined {
    return [...runningLeases(), ...this.acquired]
      .map((lease) => this.keys.get(lease))
      .find((key) => key !== undefined);
  }

  /**
   * Call for each lease that is granted after the snapshot.
   *
   * @param newKeys its canonical keys that another holder may have had since the snapshot
   */
  add(
    lease: HeldLease,
    newKeys: readonly string[],
    call: { readonly isExclusive: boolean; readonly hasCallback: boolean },
  ): void {
    const holds = lease.holdsByKey;
    const isNew = new Set(newKeys);
    for (const [key, hold] of holds) if (isNew.has(key)) this.holds.add(hold);
    // With `holdUntil: 'return'`, the caller has said that the lock does not protect the transaction.
    if (!call.isExclusive || lease.endsOnReturn) return;
    const late = [...holds.values()].find((hold) => this.holds.has(hold));
    if (!late) return;
    this.keys.set(lease, late.name);
    if (call.hasCallback) return;
    this.acquired.add(lease);
    lease.onEnd(() => this.acquired.delete(lease));
  }
}
