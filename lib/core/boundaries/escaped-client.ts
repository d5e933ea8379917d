/**
 * Notices escaped statements. A statement has escaped if its transaction does not surround the code that runs it, so
 * the transaction cannot retain that code's locks. Either a newer transaction has suspended the transaction, or its
 * client has left the callback:
 *
 *     const tx = await new Promise((resolve) => db.transaction((tx) => (resolve(tx), finished)));
 *     await locks.using('a', () => tx.update(stock)); // 'a' is released before the commit
 *     finish();
 */
import { enclosingScopes } from '../context/context.js';
import type { HeldLease } from '../lease/lease.js';
import { callerContext } from './caller-context.js';
import type { Transaction } from './transaction.js';

type Listener = (lease: HeldLease, transaction: Transaction) => void;

const listeners = new WeakMap<object, Listener>();

/** Calls the listener for each escaped statement that runs under a lease of the service. */
export function onEscapedStatement(service: object, listener: Listener): void {
  listeners.set(service, listener);
}

/** Makes a callback transaction report its escaped statements, and returns the transaction. */
export function watchForEscape(transaction: Transaction): Transaction {
  transaction.onStatement = () => {
    if (!isInContext(transaction) || isSuspended(transaction)) reportStatement(transaction);
  };
  return transaction;
}

/**
 * Reports an escaped statement for each running locked call around the statement. A call inside which the transaction
 * began is skipped, because locking first and then beginning the transaction is the safe order.
 */
export function reportStatement(transaction: Transaction): void {
  transaction.noteUse();
  for (const scope of enclosingScopes())
    if (scope.open && transaction.contains(scope)) listeners.get(scope.service)?.(scope.lease, transaction);
}

/** Whether a newer transaction on the same connection has replaced the transaction for the running code. */
export function isSuspended(transaction: Transaction): boolean {
  return callerContext()?.suspended.includes(transaction) === true;
}

/** Whether the async context has the transaction: as current, as suspended, or while its library begins or ends it. */
export function isInContext(transaction: Transaction): boolean {
  const { transactions = [], suspended = [], opening } = callerContext() ?? {};
  return [...transactions, ...suspended, opening?.transaction].includes(transaction);
}
