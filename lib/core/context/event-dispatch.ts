/** Separates in-process event listeners from the locks of their emitter. */
import { isPromise } from 'node:util/types';
import { callerContext } from '../boundaries/caller-context.js';
import { boundariesOf } from '../boundaries/emitter-locks.js';
import { enclosingRequestScopes } from '../boundaries/request-scope.js';
import { AwaitedResult } from './awaited-result.js';
import { enclosingScopes } from './context.js';
import { currentEmitters, runAsListener, type Emitter } from './emitter.js';
import { detached } from './scope-storage.js';

/** Calls listeners outside the emitter's locks and request. */
export function dispatchDetached<T>(dispatch: () => T): T {
  return dispatchFrom(describeEmitter(undefined), dispatch);
}

/** Like {@link dispatchDetached}, for an `emitAsync`; also records whether its result is awaited. */
export function dispatchAwaitable(dispatch: () => unknown): unknown {
  const result = new AwaitedResult();
  const emitter = describeEmitter(result);
  const { scopes, requests, context } = emitter;
  result.isWatched = scopes.length + requests.length + currentEmitters().length > 0 || context !== undefined;
  const returned = dispatchFrom(emitter, dispatch);
  const settle = (): void => (emitter.result = undefined);
  if (result.isWatched && isPromise(returned)) return result.attach(returned.finally(settle));
  settle();
  return returned;
}

/** Calls a listener for which its `emitAsync` does not wait. */
export function runUnawaited<T>(listener: () => T): T {
  const [emitter, ...outer] = currentEmitters();
  return emitter?.result
    ? runAsListener([{ ...emitter, result: undefined }, ...outer], listener)
    : listener();
}

function describeEmitter(result: AwaitedResult | undefined): Emitter {
  const scopes = enclosingScopes().filter(({ open }) => open);
  return { scopes, requests: enclosingRequestScopes(), context: callerContext(), result };
}

/**
 * Listeners can emit further events without end, so the list omits the outer emitters that can neither block nor keep a
 * lock.
 */
function dispatchFrom<T>(emitter: Emitter, dispatch: () => T): T {
  const emitters = [emitter];
  let mayAwait = emitter.result !== undefined;
  for (const outer of currentEmitters()) {
    // An emitter is never omitted from between two that may await their listeners, which would link them.
    if (
      mayAwait ||
      holdsLocks(outer) ||
      outer.requests.some(({ pending, isListener }) => pending > 0 && !isListener)
    )
      emitters.push(outer);
    mayAwait &&= outer.result !== undefined;
  }
  return detached(() => runAsListener(emitters, dispatch));
}

function holdsLocks(emitter: Emitter): boolean {
  return emitter.scopes.some(({ open }) => open) || boundariesOf(emitter).some((one) => one.holdsLocks);
}
