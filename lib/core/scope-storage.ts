/** The process-wide AsyncLocalStorage instances of lock scopes and request scopes. */
import { AsyncLocalStorage } from 'node:async_hooks';

const SHARED = Symbol.for('nestjs-interlock.context');
const REQUESTS = Symbol.for('nestjs-interlock.request-scope');
const shared = globalThis as {
  [SHARED]?: AsyncLocalStorage<unknown>;
  [REQUESTS]?: AsyncLocalStorage<unknown>;
};
/** The request scope around a caller, shared by all loaded copies of this package. */
export const requestStorage = (shared[REQUESTS] ??= new AsyncLocalStorage<unknown>());
/** The lock scope around a caller, shared in the same way. */
export const scopeStorage = (shared[SHARED] ??= new AsyncLocalStorage<unknown>());

/**
 * Runs `fn` outside the caller's locks and request scope, so that it waits for a key like any other caller. Use it for
 * shared queues, event listeners and other work that the holder does not await. Other async context is preserved.
 */
export function detached<T>(fn: () => T): T {
  const run = (): T => (scopeStorage.getStore() ? scopeStorage.run(undefined, fn) : fn());
  return requestStorage.getStore() ? requestStorage.run(undefined, run) : run();
}
