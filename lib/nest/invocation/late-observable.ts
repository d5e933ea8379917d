/** Supports methods that return an Observable without declaring it in their metadata. */
import { concatAll, defer, isObservable, Observable, of } from 'rxjs';

/** RxJS's interop key. */
const OBSERVABLE = (Reflect.get(Symbol, 'observable') ?? '@@observable') as PropertyKey;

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

function observe(promise: Promise<unknown>): Observable<unknown> {
  // The error belongs to the subscriber, which may subscribe later.
  promise.catch(() => undefined);
  const values = (): Promise<Observable<unknown>> =>
    Promise.prototype.then.call(promise, (result) => (isObservable(result) ? result : of(result))) as Promise<
      Observable<unknown>
    >;
  return defer(values).pipe(concatAll());
}

/**
 * Has no constructor of its own. Awaiting a subclass of Promise takes more microtasks, during which a hot Observable
 * could emit.
 */
const LATE_OBSERVABLE = {
  __proto__: Promise.prototype,
  subscribe(this: Promise<unknown>, ...args: never[]): unknown {
    return observe(this).subscribe(...args);
  },
  pipe(this: Promise<unknown>, ...operators: []): unknown {
    return observe(this).pipe(...operators);
  },
  [OBSERVABLE](this: Promise<unknown>): unknown {
    return observe(this);
  },
  // A tracing wrapper gives its caller `result.then(…)`, so that Promise needs these members too.
  then(this: Promise<unknown>, ...callbacks: Parameters<Promise<unknown>['then']>): Promise<unknown> {
    return lateObservable(Promise.prototype.then.apply(this, callbacks));
  },
};

/** Lets callers use the Promise of a call as an Observable too. */
export function lateObservable(result: Promise<unknown>): Promise<unknown> {
  return Object.setPrototypeOf(result, LATE_OBSERVABLE) as Promise<unknown>;
}
