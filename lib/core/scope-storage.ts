import { AsyncLocalStorage } from 'node:async_hooks';

const SHARED = Symbol.for('nestjs-interlock.context');
const REQUESTS = Symbol.for('nestjs-interlock.request-scope');
const shared = globalThis as {
  [SHARED]?: AsyncLocalStorage<unknown>;
  [REQUESTS]?: AsyncLocalStorage<unknown>;
};
/** The request scope around a caller, shared by all loaded copies of this package. */
export const requestStorage = (shared[REQUESTS] ??= new AsyncLocalStorage<unknown>());
/** Of the scopes around a caller. One for the process, though this package may be loaded twice (ES module and CommonJS). */
export const scopeStorage = (shared[SHARED] ??= new AsyncLocalStorage<unknown>());

/**
 * Calls those who are told of something. They hear of it in the context of whoever caused it, which may be the scope of
 * somebody else's lock, and that must not become theirs.
 */
export function outsideOfScopes(tell: () => void): void {
  detached(tell);
}

/**
 * Runs `fn` outside the caller's locks and request scope, so that it waits for a key like any other caller. Use it for
 * shared queues, event listeners and other work that the holder does not await. Other async context is preserved.
 */
export function detached<T>(fn: () => T): T {
  const run = (): T => (scopeStorage.getStore() ? scopeStorage.run(undefined, fn) : fn());
  return requestStorage.getStore() ? requestStorage.run(undefined, run) : run();
}
