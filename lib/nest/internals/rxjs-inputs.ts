/** Reveals whether a function passes Promises or lazy queries to RxJS, which creates identical Observables from both. */
import { Observable } from 'rxjs';

/** `lazy`: a thenable other than a native Promise, whose work may start only in its `then`. */
type ValueKind = 'promise' | 'lazy' | 'other';

/** The kinds of the inputs, while a call is being watched. */
let inputKinds: Set<ValueKind> | undefined;
let isInstalled = false;

export interface WatchedCall {
  readonly returned: unknown;
  /** Whether RxJS has received a native Promise, and no other thenable. */
  readonly passedOnlyPromises: boolean;
}

/** Watches the synchronous part of a call. The inputs of another copy of RxJS are not seen. */
export function watchRxjsInputs(call: () => unknown): WatchedCall {
  isInstalled ||= installHook();
  const outer = inputKinds;
  const seen = (inputKinds = new Set<ValueKind>());
  try {
    const returned = call();
    return { returned, passedOnlyPromises: seen.has('promise') && !seen.has('lazy') };
  } finally {
    inputKinds = outer;
  }
}

/**
 * `from()` begins with `input instanceof Observable`, whose result this hook leaves unchanged. It stays installed, because
 * changing the class around each call costs several microseconds.
 */
function installHook(): boolean {
  const hasInstance = Observable[Symbol.hasInstance];
  function value(this: unknown, input: unknown): boolean {
    inputKinds?.add(kindOf(input));
    return hasInstance.call(this, input);
  }
  return Reflect.defineProperty(Observable, Symbol.hasInstance, { value, configurable: true });
}

export function kindOf(value: unknown): ValueKind {
  try {
    const then = (value as { readonly then?: unknown } | null | undefined)?.then;
    if (typeof then !== 'function') return 'other';
    return then === Promise.prototype.then ? 'promise' : 'lazy';
  } catch {
    // A strict proxy throws for a property that it lacks.
    return 'other';
  }
}
