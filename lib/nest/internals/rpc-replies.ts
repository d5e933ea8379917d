/** Adapts a guarded handler's values to the way in which a microservice packs them. */
import { Observable } from 'rxjs';
import { TeardownSafeSubscriber } from '../methods/teardown-errors.js';

/**
 * Holds a value of undefined back until the next notification. Nest merges a value with a completion in the same tick,
 * but a guard completes only after its release. A packet with neither reaches the client of Nest 10 as `{ id }`.
 */
export function holdBackUndefined(result: Observable<unknown>): Observable<unknown> {
  return new Observable((subscriber) => {
    let isHeld = false;
    const flush = (notify: () => void): void => {
      if (isHeld) subscriber.next(undefined);
      isHeld = false;
      notify();
    };
    return result.subscribe(
      new TeardownSafeSubscriber({
        next: (value) => flush(() => (value === undefined ? (isHeld = true) : subscriber.next(value))),
        error: (error: unknown) => flush(() => subscriber.error(error)),
        complete: () => flush(() => subscriber.complete()),
      }),
    );
  });
}
