/**
 * Keeps a tracked transaction from committing once a lock that protects it is known to be lost. The check sends no
 * request, so only a fencing token stops a commit that is delayed after it.
 */
import { LockLostError } from '../../common/errors/errors.js';
import { awaitingEmitters, scopesOfAwaiting } from '../context/emitter.js';
import type { HeldLease } from '../lease/lease.js';
import type { Boundary } from './boundary.js';
import { runningLeases } from './running-leases.js';
import { TransactionBoundaries } from './transaction-boundaries.js';
import type { Transaction } from './transaction.js';

const refusals = new WeakMap<Transaction, LockLostError>();

/** Call when a transaction's callback has succeeded. The error makes the library roll back. */
export function assertCommittable(transaction: Transaction): void {
  const refusal = refusalOf(transaction);
  if (refusal) throw refusal;
}

/**
 * Calls a library's commit method, or else its rollback method and then rejects. The rollback cannot be left to the
 * application, which may only release the connection, with the transaction still open.
 */
export function commitUnlessLost<R>(
  transaction: Transaction,
  commit: () => R,
  rollBack: (refusal: LockLostError) => unknown,
): R | Promise<never> {
  const refusal = refusals.get(transaction) ?? refusalOf(transaction);
  if (!refusal) return commit();
  refusals.set(transaction, refusal);
  return refuse(refusal, rollBack);
}

/**
 * Calls a library's rollback method, unless a refused commit has rolled back already. Applications roll back after a
 * failed commit, and the library's error for a second rollback would replace the `LockLostError`.
 */
export function rollBackOnce<R>(transaction: Transaction | undefined, rollBack: () => R): R | Promise<void> {
  return transaction && !transaction.isOpen && refusals.has(transaction) ? Promise.resolve() : rollBack();
}

async function refuse(refusal: LockLostError, rollBack: (refusal: LockLostError) => unknown): Promise<never> {
  try {
    await rollBack(refusal);
  } catch {
    // Nothing was committed, and the loss is the error that the caller must see.
  }
  throw refusal;
}

/** The error is not the abort reason of the lease, because work that throws that one counts as stopped, not as failed. */
function refusalOf(transaction: Transaction): LockLostError | undefined {
  if (!transaction.isOpen) return undefined;
  for (const lease of leasesOf(transaction)) {
    const loss = lease.lossBeforeCommit();
    if (!loss) continue;
    const { message, key = lease.key, reason, fence } = loss;
    const text = `${message} The transaction under the lock was rolled back, so its writes can be repeated.`;
    return new LockLostError(text, { key, reason, fence });
  }
  return undefined;
}

/** The leases of the calls that protect the transaction, and those that it or its request retains. */
function leasesOf(transaction: Transaction): HeldLease[] {
  const boundaries: Boundary[] = TransactionBoundaries.ofOwnCallers(transaction);
  for (let { request } = transaction; request; request = request.outer) boundaries.push(request);
  // A listener can begin its transaction before its emitter awaits it, so only now is it known to be a nested call.
  const { emitters } = transaction;
  for (const { requests } of awaitingEmitters(emitters)) boundaries.push(...requests);
  const retained = boundaries.flatMap(({ retainedLeases }) => retainedLeases.map(({ lease }) => lease));
  return [...transaction.protectingLeases, ...runningLeases(scopesOfAwaiting(emitters)), ...retained];
}
