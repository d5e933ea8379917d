/** Recognizes `from(promise)`, whose work neither waits for a subscriber nor stops when that leaves. */
import { EMPTY, from, isObservable, of, type Observable } from 'rxjs';

/** RxJS 7 gives such an Observable no mark, but creates each from the same function. */
const PROMISE_PRODUCER = producerOf(from(Promise.resolve()));
const RESULT_PRODUCERS = [PROMISE_PRODUCER, producerOf(of(0)), producerOf(EMPTY)].filter(Boolean);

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

/** Whether subscribing starts no work, because the Observable is `from(promise)`, `of()` or `EMPTY` without operators. */
export function onlyEmitsResults(observable: Observable<unknown>): boolean {
  const source = wrapped.get(observable);
  return source ? onlyEmitsResults(source) : RESULT_PRODUCERS.includes(producerOf(observable));
}

function producerOf(observable: Observable<unknown>): string | undefined {
  const producer: unknown = Reflect.get(observable, '_subscribe');
  return typeof producer === 'function' ? String(producer) : undefined;
}
