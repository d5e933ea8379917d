/** Finds the keys that a caller has acquired after one of its transactions took its snapshot. */
import type { HeldLease } from '../lease/lease.js';
import type { AcquirePass } from './acquire-pass.js';
import type { Caller } from './caller.js';
import { unscopedManualTransactions } from './manual-transaction.js';
import { TransactionBoundaries } from './transaction-boundaries.js';
import type { Transaction } from './transaction.js';

/** Records a new lease in each transaction that its caller may read from. Call before any boundary retains the lease. */
export function noteLockAfterSnapshots(
  service: object,
  lease: HeldLease,
  pass: AcquirePass,
  caller: Caller,
): void {
  const { context, inferred, call, options } = caller;
  const hasCallback = call.record?.hasCallback !== false;
  // The reads of a callback show which transaction it uses. Nothing shows that for `acquire()`, so it needs a known one.
  const known = hasCallback
    ? [...(context?.transactions ?? []), ...(context?.suspended ?? [])]
    : caller.transactions;
  const ofHelpers = hasCallback
    ? [...inferred.candidates, ...inferred.inherited, ...unscopedManualTransactions()]
    : inferred.unambiguous;
  for (const transaction of [...known, ...ofHelpers.map((one) => one.transaction)])
    transaction.locksAfterSnapshot?.add(
      lease,
      keysFromOtherHolders(service, transaction, pass).map(({ key }) => key),
      { isExclusive: options.mode === 'exclusive', hasCallback },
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
