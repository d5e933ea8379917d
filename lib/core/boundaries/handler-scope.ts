import { isPromise } from 'node:util/types';
import { tracksManualTransactions } from './manual-transaction.js';
import { findRunningScope, RequestScope } from './request-scope.js';

/**
 * Collects the manual transactions (those with separate begin and commit calls) that begin in one handler. The scope
 * never reports itself as open, so that `holdUntil: 'request'` does not take it for a request.
 */
class HandlerScope extends RequestScope {
  override get isOpen(): boolean {
    return false;
  }

  /** True until the handler has ended. */
  override get acceptsTransactions(): boolean {
    return this.pending > 0;
  }
}

/**
 * Runs one job, listener or other handler that a library's loop has called. A manual transaction that begins in it
 * covers the whole handler and nothing else. If no library has such transactions, the handler is simply called.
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
