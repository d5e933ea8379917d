import { finalize, isObservable, Observable, takeWhile } from 'rxjs';
import type { WorkObserver } from '../../core/lease/work-observer.js';
import { enclosingScopes } from '../../core/context/context.js';
import { LockError, quote } from '../../common/errors/errors.js';
import { needsSubscriber } from '../../core/lease/lazy-result.js';
import { FollowedSource } from '../methods/followed-source.js';
import { TeardownSafeSubscriber } from '../methods/teardown-errors.js';
import { thenInSameTick } from './then-in-same-tick.js';

/** Tells of an abandoned result whether the handler was called again. Its error then no longer counts. */
const isRetried = new WeakMap<object, () => boolean>();

/**
 * Runs the pipes and the handler of a request, and reports their Promise to the lock interceptors around them. An
 * interceptor sees only the next interceptor's Observable, which a timeout can end while the handler is still running.
 */
export function trackHandler(method: unknown, run: () => Promise<unknown>): Promise<unknown> {
  const scopes = enclosingScopes().filter(({ handler }) => handler?.method === method);
  if (scopes.length === 0) return run();
  const ended = scopes.find(({ open, handler }) => !open && !handler?.calls);
  if (ended && !scopes[0]?.open) {
    const { key } = ended.lease;
    throw new LockError(
      `The request ended and released ${quote(key)} before its handler started, so the handler was not run.`,
      { key },
    );
  }
  const result = run();
  for (const { handler } of scopes) {
    if (!handler) continue;
    const done = (value: unknown): void => {
      handler.running.delete(result);
      handler.returnedObservable = isObservable(value);
      handler.result = value;
    };
    handler.calls++;
    handler.running.add(result);
    result.then(done, done);
  }
  const observers = scopes.flatMap(({ lease }) => lease.observer ?? []);
  return observers.length === 0 ? result : reportOutcome(result, observers);
}

/** Lets the innermost lock interceptor of the handler follow its Observable. Call in the handler's async context. */
export function followedByInterceptor(method: unknown, source: Observable<unknown>): Observable<unknown> {
  const { handler } = enclosingScopes().find((scope) => scope.handler?.method === method) ?? {};
  const onLeft = (calls = 0): unknown => isRetried.set(source, () => handler?.calls !== calls);
  return handler?.follow?.(source).pipe(finalize(() => onLeft(handler.calls))) ?? source;
}

/** A handler has succeeded when it has returned, and an Observable that needs a subscriber has run to its end. */
function reportOutcome(result: Promise<unknown>, observers: readonly WorkObserver[]): Promise<unknown> {
  const { promise: success, resolve: succeed } = Promise.withResolvers<void>();
  for (const observer of observers) observer.onHandler(success);
  const fail = (): void => observers.forEach((observer) => observer.onIncomplete());
  return thenInSameTick(result, (value) => {
    if (!needsSubscriber(value)) succeed();
    return isObservable(value) ? reportEnd(value, succeed, fail) : value;
  });
}

/**
 * An inner interceptor may replace the error of the handler's Observable, or cancel it and answer by itself. One that
 * leaves on a value, as `firstValueFrom` does, has taken it as the result.
 */
function reportEnd(source: Observable<unknown>, succeed: () => void, fail: () => void): Observable<unknown> {
  const reported: Observable<unknown> = new Observable((subscriber) => {
    const followed = new FollowedSource(source);
    let hasResult = false;
    const judge = (): void => {
      if (hasResult || followed.isFinished) succeed();
    };
    const deliver = (notify: () => void): void => {
      hasResult = true;
      notify();
      hasResult = subscriber.closed;
    };
    // `takeWhile` lets the subscriber stop a synchronous source.
    return followed.values
      .pipe(
        takeWhile(() => !subscriber.closed),
        finalize(judge),
      )
      .subscribe(
        new TeardownSafeSubscriber({
          next: (value) => deliver(() => subscriber.next(value)),
          error: (error: unknown) => {
            if (!isRetried.get(reported)?.()) fail();
            subscriber.error(error);
          },
          complete: () => deliver(() => subscriber.complete()),
        }),
      );
  });
  return reported;
}
