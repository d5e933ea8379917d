/** Separates in-process event listeners from the locks of their emitter. */
import { isPromise } from 'node:util/types';
import { enclosingScopes } from './context.js';
import { enclosingRequestScopes } from '../boundaries/request-scope.js';
import { detached } from './scope-storage.js';
import { currentTransaction } from '../boundaries/transaction-tracking.js';
import { callerContext, runWithEmitter, type Emitter } from '../boundaries/caller-context.js';

/** Calls listeners outside the emitter's locks, so that they wait like any other caller. */
export function dispatchDetached<T>(dispatch: () => T): T {
  const emitter = currentEmitter();
  return holdsLocks(emitter) ? runWithEmitter(emitter, () => detached(dispatch)) : detached(dispatch);
}

/** Like {@link dispatchDetached}, for an `emitAsync`; also records whether its result is awaited. */
export function dispatchAwaitable(dispatch: () => unknown): unknown {
  const emitter = currentEmitter();
  if (!holdsLocks(emitter) && !emitter.outer && !currentTransaction()) return detached(dispatch);
  emitter.state = 'pending';
  const result = runWithEmitter(emitter, () => detached(dispatch));
  if (!isPromise(result)) return result;
  const settled = result.finally(() => (emitter.state = 'settled'));
  return Object.assign(new ObservedPromise((resolve) => resolve(settled)), { emitter });
}

/** `await` calls `then` only on a subclass. */
class ObservedPromise extends Promise<unknown> {
  declare emitter: Emitter;

  static override get [Symbol.species](): PromiseConstructor {
    return Promise;
  }

  override then<A = unknown, B = never>(
    onFulfilled?: ((value: unknown) => A | PromiseLike<A>) | null,
    onRejected?: ((reason: unknown) => B | PromiseLike<B>) | null,
  ): Promise<A | B> {
    if (onFulfilled && this.emitter.state === 'pending') this.emitter.state = 'awaited';
    return super.then(onFulfilled, onRejected);
  }
}

function currentEmitter(): Emitter {
  const outer = callerContext()?.emitter;
  return {
    scopes: enclosingScopes().filter(({ open }) => open),
    requests: enclosingRequestScopes().filter((request) => request.holdsLocks),
    outer: outer?.state === 'pending' || outer?.state === 'awaited' ? outer : undefined,
  };
}

function holdsLocks({ scopes, requests }: Emitter): boolean {
  return scopes.length > 0 || requests.length > 0;
}
