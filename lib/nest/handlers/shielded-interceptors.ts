import { isPromise } from 'node:util/types';
import type { NestInterceptor } from '@nestjs/common';
import { from, isObservable, mergeMap, Observable } from 'rxjs';
import { endSafely, TeardownSafeSubscriber } from '../methods/teardown-errors.js';

/**
 * Most versions of Nest lose the completion of an interceptor whose teardown throws, so its request never ends, and would
 * keep its locks forever. The returned interceptor attaches its teardowns to a subscriber of ours instead.
 */
export function shielded(interceptor: NestInterceptor): NestInterceptor {
  return {
    intercept: (context, next) => {
      const result = interceptor.intercept(context, next);
      if (!isPromise(result)) return shield(result);
      // Nest may never subscribe if the client has left, and a rejection must not be unhandled then.
      result.catch(() => undefined);
      // `result.then(shield)` would subscribe one microtask later than Nest does, when a hot Observable may have ended.
      return from(result).pipe(mergeMap(shield));
    },
  };
}

function shield<T>(result: T): T | Observable<unknown> {
  if (!isObservable(result)) return result;
  return new Observable((subscriber) => {
    const inner = new TeardownSafeSubscriber({
      next: (value) => subscriber.next(value),
      error: (error: unknown) => endSafely(() => subscriber.error(error)),
      complete: () => endSafely(() => subscriber.complete()),
    });
    subscriber.add(inner);
    result.subscribe(inner);
  });
}
