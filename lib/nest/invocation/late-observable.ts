/** Supports methods that return an Observable without declaring it in their metadata. */
import { isPromise } from 'node:util/types';
import { concatAll, defer, isObservable, Observable, observable, of } from 'rxjs';

/**
 * Whether the method returns an Observable; undefined unless it is async or declares a Promise or an Observable. The
 * metadata of an inferred type says nothing, and esbuild (tsx, Vitest) emits none.
 */
export function returnsObservable(
  method: object,
  target: object,
  property: string | symbol,
): boolean | undefined {
  const type: unknown = Reflect.getMetadata('design:returntype', target, property);
  if (type === Observable) return true;
  const isKnown = type === Promise || Object.prototype.toString.call(method) === '[object AsyncFunction]';
  return isKnown ? false : undefined;
}

type Callbacks = Parameters<Promise<unknown>['then']>;

/** One call of a method whose return type is unknown. */
interface Call {
  /** The Promise that its guard has returned. */
  readonly result: Promise<unknown>;
  /** Reads the method's own return value, before it was awaited; undefined if the method has not run. */
  readonly returned: () => unknown;
}

/** Maps the Promise of a call, and each one that `then` has derived from it, to that call. */
const calls = new WeakMap<object, Call>();

function plainThen(promise: Promise<unknown>, ...callbacks: Callbacks): Promise<unknown> {
  return Promise.prototype.then.apply(promise, callbacks);
}

/** Whether a result would be a Promise without its guards too. That of another copy's guard has `subscribe`. */
function isOwnPromise(result: unknown): boolean {
  if (!isPromise(result)) return false;
  const call = calls.get(result);
  return call ? isOwnPromise(call.returned()) : !('subscribe' in result);
}

/**
 * Emits the values of the Observable that the method has returned, and any other result as one value. An Observable that
 * the caller's own `then` returns is such a value, as it is for any Promise.
 *
 * @param isValue tells, after the call, whether the caller expects the method's Observable as a value too
 */
function observe(promise: Promise<unknown>, isValue?: () => boolean): Observable<unknown> {
  // The error belongs to the subscriber, which may subscribe later.
  promise.catch(() => undefined);
  const origin = calls.get(promise)?.result ?? promise;
  const toSource = (result: unknown): unknown => {
    if (!isObservable(result) || isValue?.()) return of(result);
    if (origin === promise) return result;
    return plainThen(
      origin,
      (first) => (isObservable(first) ? result : of(result)),
      () => of(result),
    );
  };
  return defer(() => plainThen(promise, toSource) as Promise<Observable<unknown>>).pipe(concatAll());
}

/** A prototype for Promises, which is never instantiated. */
class LateObservable {
  subscribe(this: Promise<unknown>, ...args: never[]): unknown {
    return observe(this).subscribe(...args);
  }

  pipe(this: Promise<unknown>, ...operators: []): unknown {
    return observe(this).pipe(...operators);
  }

  /**
   * Serves `from`, `switchMap` and the like, which also take a method's Promise of an Observable. The key comes from
   * RxJS, because it ignores a `Symbol.observable` that a polyfill defines after it has loaded.
   */
  // oxlint-disable-next-line typescript/no-deprecated -- RxJS 7 has no other way to read its key
  [observable](this: Promise<unknown>): unknown {
    return observe(this, () => isOwnPromise(this));
  }

  /** A tracing wrapper gives its caller `result.then(…)`, so that Promise needs these members too. */
  then(this: Promise<unknown>, ...callbacks: Callbacks): Promise<unknown> {
    return extend(plainThen(this, ...callbacks), calls.get(this));
  }
}

// The constructor stays Promise. Awaiting a subclass takes more microtasks, during which a hot Observable could emit.
Reflect.deleteProperty(LateObservable.prototype, 'constructor');
Object.setPrototypeOf(LateObservable.prototype, Promise.prototype);

function extend(promise: Promise<unknown>, call: Call | undefined): Promise<unknown> {
  if (call) calls.set(promise, call);
  return Object.setPrototypeOf(promise, LateObservable.prototype) as Promise<unknown>;
}

/** Lets callers use the Promise of a call as an Observable too. */
export function lateObservable(result: Promise<unknown>, returned: Call['returned']): Promise<unknown> {
  return extend(result, { result, returned });
}
