import { enclosingScopes } from '../context/context.js';
import type { HeldLock } from '../lease/held-lock.js';
import type { HeldLease } from '../lease/lease.js';
import type { AcquirePass } from './acquire-pass.js';
import type { Caller } from './caller.js';
import { unscopedManualTransactions } from './manual-transaction.js';
import { TransactionBoundaries } from './transaction-boundaries.js';
import type { Transaction } from './transaction.js';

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
    const running = enclosingScopes().flatMap(({ open, lease }) => (open && !lease.hasEnded ? [lease] : []));
    return [...running, ...this.acquired]
      .map((lease) => this.keys.get(lease))
      .find((key) => key !== undefined);
  }

  /**
   * Call for each lease that is granted after the snapshot.
   *
   * @param newKeys its canonical keys that another holder may have had since the snapshot
   */
  add(lease: HeldLease, newKeys: readonly string[], { options, call }: Caller): void {
    const holds = lease.holdsByKey;
    for (const [key, hold] of holds) if (newKeys.includes(key)) this.holds.add(hold);
    // With `holdUntil: 'return'`, the caller has said that the lock does not protect the transaction.
    if (options.mode !== 'exclusive' || lease.endsOnReturn) return;
    const late = [...holds.values()].find((hold) => this.holds.has(hold));
    if (!late) return;
    this.keys.set(lease, late.name);
    if (call.record?.hasCallback !== false) return;
    this.acquired.add(lease);
    lease.onEnd(() => this.acquired.delete(lease));
  }
}

/** Records a new lease in each transaction that its caller may read from. Call before any boundary retains the lease. */
export function noteLockAfterSnapshots(
  service: object,
  lease: HeldLease,
  pass: AcquirePass,
  caller: Caller,
): void {
  const { context, inferred, call } = caller;
  // The reads of a callback show which transaction it uses. Nothing shows that for `acquire()`, so it needs a known one.
  const transactions =
    call.record?.hasCallback === false
      ? [...caller.transactions, ...inferred.unambiguous.map(({ transaction }) => transaction)]
      : [
          ...(context?.transactions ?? []),
          ...(context?.suspended ?? []),
          ...[...inferred.candidates, ...inferred.inherited, ...unscopedManualTransactions()].map(
            ({ transaction }) => transaction,
          ),
        ];
  for (const transaction of transactions)
    transaction.locksAfterSnapshot?.add(
      lease,
      keysFromOtherHolders(service, transaction, pass).map(({ key }) => key),
      caller,
    );
}

/**
 * The keys of a pass that another holder may have had while the transaction was open. A `claimed` key came from the
 * server. An `awaited` key that the transaction does not retain came from a parallel transaction of this process.
 */
export function keysFromOtherHolders(
  service: object,
  transaction: Transaction,
  { claimed, awaited }: AcquirePass,
): AcquirePass['claimed'] {
  const { all } = TransactionBoundaries.of(transaction);
  return [...claimed, ...awaited.filter(({ key }) => !all.some((one) => one.holdsOf(service)?.has(key)))];
}
