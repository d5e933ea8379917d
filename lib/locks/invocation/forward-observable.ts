/** Forwards a guarded Observable to its subscriber and reports when the lock can be released. */
import { isPromise } from 'node:util/types';
import { Subject, takeUntil, type Observable, type Subscriber } from 'rxjs';
import { currentScope, runAsSubscriber } from '../../core/context/context.js';
import { FollowedSource, markFinished } from '../../nest/invocation/followed-source.js';
import { AbandonedWork } from './abandoned-work.js';
import type { RunningCall } from './guarded-call.js';
import { awaitStreamRead } from './returned-stream.js';

/**
 * Resolves when the source has completed or been unsubscribed, and the Promises that it emitted have settled: a
 * transaction interceptor that returns `of(promise)` completes before its work has started. A source that is
 * unsubscribed before its end has not succeeded.
 *
 * @param running absent for the result of a fallback, which has no lock
 * @param untilFirstValue stays subscribed at least until the first value
 */
export function forwardObservable(
  source: Observable<unknown>,
  subscriber: Subscriber<unknown>,
  unsubscribed: AbortSignal,
  running?: RunningCall,
  untilFirstValue = false,
): Promise<void> {
  return new Promise((resolve, reject) => {
    const ended = new Subject<void>();
    const abandoned = running && new AbandonedWork(running);
    const scope = running && currentScope();
    const observer = scope?.lease.observer;
    const followed = new FollowedSource(source);
    let hasEnded = false;
    let isCut = false;
    let values = 0;
    let last: unknown;
    const unsettled = new Set<Promise<unknown>>();
    const watch = (work: Promise<unknown>): void => {
      const settled: Promise<unknown> = work
        .then(
          (value) => {
            if (last === work) last = value;
          },
          () => observer?.onIncomplete(),
        )
        .then(() => unsettled.delete(settled));
      unsettled.add(settled);
    };
    const afterWork = (finish: () => void): void => {
      hasEnded = true;
      abandoned?.onEnd();
      if (unsettled.size === 0) finish();
      else Promise.all(unsettled).then(finish).catch(reject);
    };
    const cutShort = (): void => {
      if (hasEnded) return;
      isCut = true;
      if (abandoned?.request) abandoned.cut(() => ended.next());
      else ended.next();
      if (followed.isFinished) markFinished(subscriber);
      // The handler behind an interceptor may continue, so `trackHandler` judges it.
      else if (!scope?.handler) observer?.onIncomplete();
    };
    const end = (): void => {
      if (!unsubscribed.aborted || abandoned?.isAwaited(values)) return;
      const isGivenUp = abandoned?.request && scope?.handler?.returnedObservable;
      if (untilFirstValue && values === 0 && !isGivenUp) return;
      // `firstValueFrom` leaves just before a source with one value completes
      if (observer) void Promise.resolve().then(cutShort);
      else cutShort();
    };
    unsubscribed.addEventListener('abort', () => {
      if (hasEnded) return;
      abandoned?.onUnsubscribe(values, end);
      end();
    });
    // `takeUntil`, because the subscriber may leave on a synchronous value, before a Subscription exists
    followed.values.pipe(takeUntil(ended)).subscribe({
      next: (value) => {
        values++;
        last = value;
        if (isPromise(value)) watch(value);
        runAsSubscriber(scope, () => subscriber.next(value));
        end();
      },
      error: (error: Error) => afterWork(() => reject(error)),
      complete: () =>
        afterWork(() => {
          if (running && !isCut) markFinished(subscriber);
          observer?.onResult?.({ value: last });
          const read = running && awaitStreamRead(last, running);
          // the stream's reader starts only after completion
          if (read) runAsSubscriber(scope, () => subscriber.complete());
          resolve(read);
        }),
    });
  });
}
