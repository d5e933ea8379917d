/** Reveals whether a function passes Promises or lazy queries to RxJS, which creates identical Observables from both. */
import { Observable } from 'rxjs';

/** The `then` methods of the inputs, while a call is being watched. */
let thenMethods: Set<unknown> | undefined;
let isInstalled = false;

export interface WatchedCall {
  readonly returned: unknown;
  /** Whether RxJS has received a plain Promise, and no other thenable. The latter may start only in its `then`. */
  readonly passedOnlyPromises: boolean;
}

/** Watches the synchronous part of a call. The inputs of another copy of RxJS are not seen. */
export function watchRxjsInputs(call: () => unknown): WatchedCall {
  isInstalled ||= installHook();
  const outer = thenMethods;
  const seen = (thenMethods = new Set<unknown>());
  try {
    const returned = call();
    return { returned, passedOnlyPromises: seen.size === 1 && seen.has(thenOf(Promise.prototype)) };
  } finally {
    thenMethods = outer;
  }
}

/**
 * `from()` begins with `input instanceof Observable`, whose result this hook leaves unchanged. It stays installed, because
 * changing the class around each call costs several microseconds.
 */
function installHook(): boolean {
  const hasInstance = Observable[Symbol.hasInstance];
  function value(this: unknown, input: unknown): boolean {
    const then = thenMethods && thenOf(input);
    if (typeof then === 'function') thenMethods?.add(then);
    return hasInstance.call(this, input);
  }
  return Reflect.defineProperty(Observable, Symbol.hasInstance, { value, configurable: true });
}

function thenOf(input: unknown): unknown {
  return (input as { readonly then?: unknown } | null | undefined)?.then;
}
