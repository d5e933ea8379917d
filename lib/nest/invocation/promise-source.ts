/** Recognizes `from(promise)`, whose work neither waits for a subscriber nor stops when that leaves. */
import { from, isObservable, type Observable } from 'rxjs';

/** RxJS 7 gives such an Observable no mark, but creates each from the same function. */
const PROMISE_PRODUCER = producerOf(from(Promise.resolve()));

/** The sources of this package's own wrappers. RxJS links only an operator to its `source`. */
const wrapped = new WeakMap<object, Observable<unknown>>();

/** Lets the functions below see through a wrapper, and returns the wrapper. */
export function wrapperOf(source: Observable<unknown>, wrapper: Observable<unknown>): Observable<unknown> {
  wrapped.set(wrapper, source);
  return wrapper;
}

/** Returns the `from(promise)` that an Observable is, or was piped from. Subscribing to that repeats no work. */
export function promiseSourceOf(observable: Observable<unknown>): Observable<unknown> | undefined {
  const source: unknown = wrapped.get(observable) ?? Reflect.get(observable, 'source');
  if (isObservable(source)) return promiseSourceOf(source);
  return PROMISE_PRODUCER && producerOf(observable) === PROMISE_PRODUCER ? observable : undefined;
}

/** Whether an Observable is `from(promise)` without operators, so that all of its work has started. */
export function isFromPromise(observable: Observable<unknown>): boolean {
  const source = wrapped.get(observable);
  return source ? isFromPromise(source) : promiseSourceOf(observable) === observable;
}

function producerOf(observable: Observable<unknown>): string | undefined {
  const producer: unknown = Reflect.get(observable, '_subscribe');
  return typeof producer === 'function' ? String(producer) : undefined;
}
