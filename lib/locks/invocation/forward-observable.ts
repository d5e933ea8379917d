/** Forwards a guarded Observable to its subscriber and reports when the lock can be released. */
import { isPromise } from 'node:util/types';
import { Subject, takeUntil, type Observable, type Subscriber } from 'rxjs';
import { currentScope, runAsSubscriber } from '../../core/context/context.js';

/** If the last value is a stream, resolves when it has been read. */
export type AwaitRead = (last: unknown) => Promise<void> | undefined;

/**
 * Resolves when the source has completed or been unsubscribed, and the Promises that it emitted have settled: a
 * transaction interceptor that returns `of(promise)` completes before its work has started.
 *
 * @param untilFirstValue stays subscribed at least until the first value
 */
export function forwardObservable(
  source: Observable<unknown>,
  subscriber: Subscriber<unknown>,
  unsubscribed: AbortSignal,
  {
    untilFirstValue = false,
    awaitRead,
  }: { readonly untilFirstValue?: boolean; readonly awaitRead?: AwaitRead | undefined },
): Promise<void> {
  return new Promise((resolve, reject) => {
    const ended = new Subject<void>();
    // only a source that runs under a lock has `awaitRead`
    const scope = awaitRead && currentScope();
    const observer = scope?.lease.observer;
    let hasEnded = false;
    let awaitsFirstValue = untilFirstValue;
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
      if (unsettled.size === 0) finish();
      else Promise.all(unsettled).then(finish).catch(reject);
    };
    const end = (): void => {
      if (!unsubscribed.aborted || awaitsFirstValue) return;
      if (!observer) return ended.next();
      // `firstValueFrom` leaves just before a source with one value completes
      void Promise.resolve().then(() => {
        if (!hasEnded) observer.onIncomplete();
        ended.next();
      });
    };
    unsubscribed.addEventListener('abort', end);
    // `takeUntil`, because the subscriber may leave on a synchronous value, before a Subscription exists
    source.pipe(takeUntil(ended)).subscribe({
      next: (value) => {
        awaitsFirstValue = false;
        last = value;
        if (isPromise(value)) watch(value);
        runAsSubscriber(scope, () => subscriber.next(value));
        end();
      },
      error: (error: Error) => afterWork(() => reject(error)),
      complete: () =>
        afterWork(() => {
          const read = awaitRead?.(last);
          // the stream's reader starts only after completion
          if (read) runAsSubscriber(scope, () => subscriber.complete());
          resolve(read);
        }),
    });
  });
}
