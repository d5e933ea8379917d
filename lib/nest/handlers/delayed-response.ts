import { isPromise } from 'node:util/types';
import { Observable, type MonoTypeOperatorFunction } from 'rxjs';
import type { RequestScope } from '../../core/boundaries/request-scope.js';
import { endSafely, TeardownSafeSubscriber } from '../methods/teardown-errors.js';

/**
 * Holds back the end of a request's Observable until its scope has released its locks, because a serverless platform may
 * suspend the process as soon as it has responded. A scope that stays open, as after a timeout, delays nothing.
 *
 * A microservice responds with each value, so the last one is held back too: a value waits for one microtask, in which
 * the completion follows if it is the result of a Promise.
 */
export function respondAfterRelease(scope: RequestScope): MonoTypeOperatorFunction<unknown> {
  return (source) =>
    new Observable((subscriber) => {
      const held: unknown[] = [];
      let isEnding = false;
      const flush = (): void => held.splice(0).forEach((value) => subscriber.next(value));
      const end = (notify: () => void): void => {
        if (!scope.holdsLocks && !scope.releasing && held.length === 0) return notify();
        isEnding = true;
        // The scope ends while this notification unwinds.
        void Promise.resolve()
          .then(() => scope.releasing)
          .then(() => {
            flush();
            endSafely(notify);
          });
      };
      const inner = new TeardownSafeSubscriber({
        next: (value) => {
          flush();
          // Nest awaits such a value, and so does the scope.
          const result = isPromise(value) ? value.finally(() => scope.releasing) : value;
          if (!scope.holdsLocks) return subscriber.next(result);
          held.push(result);
          void Promise.resolve().then(() => isEnding || flush());
        },
        error: (error: unknown) => end(() => subscriber.error(error)),
        complete: () => end(() => subscriber.complete()),
      });
      subscriber.add(inner);
      source.subscribe(inner);
    });
}
