import { isPromise } from 'node:util/types';
import { currentEmitters } from '../context/emitter.js';
import { tracksManualTransactions } from './manual-transaction.js';
import { findRunningScope, RequestScope } from './request-scope.js';

/**
 * Collects the manual transactions (those with separate begin and commit calls) that begin in one handler. Only the
 * scope of a listener can become a boundary of `holdUntil: 'request'`, because its event has detached it from any other.
 */
class HandlerScope extends RequestScope {
  private isActive = false;

  override get isOpen(): boolean {
    return this.isActive && this.pending > 0;
  }

  override activate(): void {
    this.isActive = this.isListener;
  }

  /** True until the handler has ended. */
  override get acceptsTransactions(): boolean {
    return this.pending > 0;
  }
}

/**
 * Runs one job, listener or other handler that a library's loop has called. A manual transaction that begins in it
 * covers the whole handler and nothing else. If no library has such transactions, only a listener needs a scope.
 */
export function runAsHandler<T>(handler: () => T): T {
  const outer = findRunningScope();
  const isListener = !outer && currentEmitters().length > 0;
  if (!isListener && !tracksManualTransactions()) return handler();
  const scope = new HandlerScope(outer);
  scope.isListener = isListener;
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
