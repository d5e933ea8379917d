/** Supports methods that return an Observable without declaring it in their metadata. */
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

/** Maps a Promise that `then` has derived to the Promise of the call. */
const origins = new WeakMap<object, Promise<unknown>>();

function plainThen(promise: Promise<unknown>, ...callbacks: Callbacks): Promise<unknown> {
  return Promise.prototype.then.apply(promise, callbacks);
}

/**
 * Emits the values of the Observable that the method has returned, and any other result as one value. An Observable that
 * the caller's own `then` returns is such a value, as it is for any Promise.
 */
function observe(promise: Promise<unknown>): Observable<unknown> {
  // The error belongs to the subscriber, which may subscribe later.
  promise.catch(() => undefined);
  const origin = origins.get(promise);
  const toSource = (result: unknown): unknown => {
    if (!isObservable(result)) return of(result);
    return origin
      ? plainThen(
          origin,
          (first) => (isObservable(first) ? result : of(result)),
          () => of(result),
        )
      : result;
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

  /** The interop key comes from RxJS, because it ignores a `Symbol.observable` that a polyfill defines after it has loaded. */
  // oxlint-disable-next-line typescript/no-deprecated -- RxJS 7 has no other way to read its key
  [observable](this: Promise<unknown>): unknown {
    return observe(this);
  }

  /** A tracing wrapper gives its caller `result.then(…)`, so that Promise needs these members too. */
  then(this: Promise<unknown>, ...callbacks: Callbacks): Promise<unknown> {
    const derived = plainThen(this, ...callbacks);
    origins.set(derived, origins.get(this) ?? this);
    return lateObservable(derived);
  }
}

// The constructor stays Promise. Awaiting a subclass takes more microtasks, during which a hot Observable could emit.
Reflect.deleteProperty(LateObservable.prototype, 'constructor');
Object.setPrototypeOf(LateObservable.prototype, Promise.prototype);

/** Lets callers use the Promise of a call as an Observable too. */
export function lateObservable(result: Promise<unknown>): Promise<unknown> {
  return Object.setPrototypeOf(result, LateObservable.prototype) as Promise<unknown>;
}
