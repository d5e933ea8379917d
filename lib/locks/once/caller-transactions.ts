/** Finds the transactions whose commit decides a once-per-key call. */
import { callerContext } from '../../core/boundaries/caller-context.js';
import { InferredTransactions } from '../../core/boundaries/inferred-transactions.js';
import { manualTransactionOf } from '../../core/boundaries/manual-transaction.js';
import { enclosingRequestScopes } from '../../core/boundaries/request-scope.js';
import { currentTransaction } from '../../core/boundaries/transaction-tracking.js';
import { openTransactions, type Transaction } from '../../core/boundaries/transaction.js';
import type { HeldLease } from '../../core/lease/lease.js';

export type OpenTransaction = Pick<Transaction, 'onOutcome'>;

/** The transactions in the caller's async context, on all databases. */
export function contextTransactions(): OpenTransaction[] {
  // This call also adapts the innermost transaction of an older copy of this package, whose others report no outcome.
  if (!currentTransaction()) return [];
  return callerContext()?.transactions.filter((one) => one.isActive && 'onOutcome' in one) ?? [];
}

/**
 * Call when the work under the lease starts, and call the result when the work has settled. The result returns the
 * transactions that the work has used, and the manual ones that it has begun and left open. A transaction that both
 * began and ended during the work is omitted, because the work has seen its outcome.
 */
export function watchUsedTransactions(lease: HeldLease): () => OpenTransaction[] {
  const openAtStart = [...openTransactions];
  return () =>
    [...new Set([...openAtStart, ...openTransactions])]
      .filter((transaction) => transaction.isUsedBy(lease) || isBegunUnder(lease, transaction))
      .map(withPastOutcome);
}

function isBegunUnder(lease: HeldLease, transaction: Transaction): boolean {
  if (!manualTransactionOf(transaction)) return false;
  for (let { scope } = transaction; scope; scope = scope.outer) if (scope.lease === lease) return true;
  return false;
}

/** Makes a transaction that has ended already report its outcome at once. */
function withPastOutcome(transaction: Transaction): OpenTransaction {
  const { outcome } = transaction;
  return outcome ? { onOutcome: (listener) => void listener(outcome) } : transaction;
}

/**
 * The transactions whose commit a duplicate must not wait for, because its own caller commits them. They include the
 * transaction that a helper has begun in the caller's request. Detached work, and a listener that nothing awaits, can
 * wait for the transactions that they inherit.
 */
export function ownTransactions(): OpenTransaction[] {
  const { inherited = [], emitter } = callerContext() ?? {};
  const isAwaited = emitter?.state === 'pending' || emitter?.state === 'awaited';
  const begunByHelpers = inferredTransactions()
    .certain.filter((manual) => manual.hasEscaped || !manual.hasDirectCaller)
    .map(({ transaction }) => transaction);
  return [...contextTransactions(), ...begunByHelpers].filter(
    (one) => isAwaited || !inherited.some((other) => other === one),
  );
}

/** Those that a newer one on the same connection has suspended, and that therefore wait for the caller. */
export function waitingTransactions(): readonly OpenTransaction[] {
  const { suspended = [], inherited } = callerContext() ?? {};
  return inherited ? [] : suspended;
}

function inferredTransactions(): InferredTransactions {
  return new InferredTransactions(enclosingRequestScopes(), callerContext(), false);
}
