import { isPromise } from 'node:util/types';
import { tracksManualTransactions } from './manual-transaction.js';
import { findRunningScope, RequestScope } from './request-scope.js';

/** Delimits the manual transactions of a handler. It is no boundary of `holdUntil: 'request'`, so it is never open. */
class HandlerScope extends RequestScope {
  override get isOpen(): boolean {
    return false;
  }

  override get acceptsTransactions(): boolean {
    return this.pending > 0;
  }
}

/**
 * Runs one job, listener or other handler that a library's loop has called. A manual transaction that begins in it
 * covers the whole handler and nothing else. Does nothing if the application has no library with such transactions.
 */
export function runAsHandler<T>(handler: () => T): T {
  if (!tracksManualTransactions()) return handler();
  const scope = new HandlerScope(findRunningScope());
  const end = (): void => void scope.end();
  let result: T | undefined;
  try {
    result = scope.enter(handler);
    return isPromise(result) ? (result.finally(end) as T) : result;
  } finally {
    // The handler has thrown, or has returned synchronously.
    if (!isPromise(result)) end();
  }
}
