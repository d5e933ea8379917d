/**
 * Notices the statements of a transaction that retains nothing for their caller: its client has left the callback, as
 * when a helper resolves a Promise with it, or a newer transaction on the same connection has suspended it.
 */
import { enclosingScopes } from '../context/context.js';
import type { HeldLease } from '../lease/lease.js';
import { callerContext } from './caller-context.js';
import type { Transaction } from './transaction.js';

type Listener = (lease: HeldLease, transaction: Transaction) => void;

const listeners = new WeakMap<object, Listener>();

/** Calls the listener for each statement that runs in such a transaction under a lease of the service. */
export function onEscapedStatement(service: object, listener: Listener): void {
  listeners.set(service, listener);
}

export function watchForEscape(transaction: Transaction): Transaction {
  transaction.onStatement = () => {
    if (!isInContext(transaction) || isSuspended(transaction)) reportStatement(transaction);
  };
  return transaction;
}

export function reportStatement(transaction: Transaction): void {
  transaction.noteUse();
  for (const scope of enclosingScopes())
    if (scope.open && transaction.contains(scope)) listeners.get(scope.service)?.(scope.lease, transaction);
}

export function isSuspended(transaction: Transaction): boolean {
  return callerContext()?.suspended.includes(transaction) === true;
}

/** Whether the caller's async context has the transaction. */
export function isInContext(transaction: Transaction): boolean {
  const { transactions = [], suspended = [], opening } = callerContext() ?? {};
  return [...transactions, ...suspended, opening?.transaction].includes(transaction);
}
