import { Observable, Subscriber, type Observer, type OperatorFunction, type Subscription } from 'rxjs';

type Listener<T> = (value: T) => unknown;

/**
 * Wraps an Observable so that subscriber errors cannot crash the process. A throw or rejection goes to `onThrow` and
 * the subscription continues, also after `pipe`. An operator's error ends that subscription and goes to `onThrow`
 * unless the subscriber handles errors.
 */
export function safeStream<T>(source: Observable<T>, onThrow: (error: unknown) => void): Observable<T> {
  const plain = new Observable<T>((subscriber) => source.subscribe(subscriber));

  const subscribe = (
    given?: Partial<Observer<T>> | Listener<T> | null,
    error?: Listener<unknown> | null,
    complete?: (() => unknown) | null,
  ): Subscription => {
    // An operator's subscriber forwards its errors; only the final one needs guarding.
    if (given instanceof Subscriber) return plain.subscribe(given);
    const listener = typeof given === 'object' ? given : undefined;
    const next = typeof given === 'function' ? given : undefined;
    const failed = listener ? listener.error?.bind(listener) : error;
    return plain.subscribe({
      next: (value) => guard(onThrow, () => (listener ? listener.next?.(value) : next?.(value))),
      error: (reason: unknown) =>
        // An operator's error would go unnoticed without a handler.
        guard(onThrow, () => (failed ? failed(reason) : onThrow(reason))),
      complete: () => guard(onThrow, () => (listener ? listener.complete?.() : complete?.())),
    });
  };

  const pipe = (...operators: readonly OperatorFunction<unknown, unknown>[]): Observable<unknown> => {
    const piped = operators.reduce((from: Observable<unknown>, operator) => operator(from), stream);
    return safeStream(piped, onThrow);
  };

  const stream: Observable<T> = Object.assign(new Observable<T>(), { subscribe, pipe });
  return stream;
}

function guard(onThrow: (error: unknown) => void, call: () => unknown): void {
  try {
    const result = call();
    if (result instanceof Promise) result.catch(onThrow);
  } catch (error) {
    onThrow(error);
  }
}
