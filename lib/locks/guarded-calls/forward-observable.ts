/** Forwards a guarded Observable to its subscriber and reports when the lock can be released. */
import { isPromise } from 'node:util/types';
import { Subject, takeUntil, type Observable, type Subscriber } from 'rxjs';
import { currentScope, runAsSubscriber, type Scope } from '../../core/context/context.js';
import { HeldLease } from '../../core/lease/lease.js';
import { sentValueOf } from '../../nest/internals/streamed-results.js';
import { FollowedSource, markFinished } from '../../nest/methods/followed-source.js';
import { endSafely, TeardownSafeSubscriber } from '../../nest/methods/teardown-errors.js';
import { AbandonedWork } from './abandoned-work.js';
import type { RunningCall } from './guarded-call.js';
import { awaitStreamRead } from './returned-stream.js';

interface ForwardedCall extends RunningCall {
  /** Settles when the lock has been released. */
  readonly ended: Promise<unknown>;
}

/** The guards that forward an Observable, by the scope of their lock. */
const guards = new WeakMap<Scope, { readonly site: string; readonly announceRelease: () => void }>();

/** The outer guards of a method see its completion only after the inner release, but its value has gone out already. */
function announceOuterReleases(scope: Scope, site: string): void {
  for (let { outer } = scope; outer; outer = outer.outer) {
    const guard = guards.get(outer);
    if (guard?.site === site) guard.announceRelease();
  }
}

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
  running?: ForwardedCall,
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
    let isOnValue = false;
    let hasLeftOnValue = false;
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
    // `firstValueFrom` and message transports pass a value on before the release. Its receiver may want the key again.
    const announceRelease = (): void => {
      if (!(running?.lease instanceof HeldLease) || scope?.handler?.running.size || unsettled.size > 0)
        return;
      for (const hold of running.lease.holdsByKey.values()) hold.announceRelease({ released: running.ended });
    };
    if (scope) guards.set(scope, { site: running.call.site, announceRelease });
    const cutShort = (): void => {
      if (hasEnded) return;
      isCut = true;
      if (abandoned?.request) abandoned.cut(() => ended.next());
      else ended.next();
      if (followed.isFinished) return markFinished(subscriber);
      if (hasLeftOnValue) observer?.onLeftOnValue();
      // The handler behind an interceptor may continue, so `trackHandler` judges it.
      if (!scope?.handler) observer?.onIncomplete();
    };
    const end = (): void => {
      if (!unsubscribed.aborted || abandoned?.isAwaited(values)) return;
      const isGivenUp = abandoned?.request && scope?.handler?.returnedObservable;
      if (untilFirstValue && values === 0 && !isGivenUp) return;
      announceRelease();
      // `firstValueFrom` leaves just before a source with one value completes
      if (observer) void Promise.resolve().then(cutShort);
      else cutShort();
    };
    unsubscribed.addEventListener('abort', () => {
      if (hasEnded) return;
      hasLeftOnValue = isOnValue;
      abandoned?.onUnsubscribe(values, isOnValue, end);
      end();
    });
    // `takeUntil`, because the subscriber may leave on a synchronous value, before a Subscription exists
    followed.values.pipe(takeUntil(ended)).subscribe(
      new TeardownSafeSubscriber({
        next: (value) => {
          values++;
          last = value;
          if (isPromise(value)) watch(value);
          isOnValue = true;
          runAsSubscriber(scope, () => subscriber.next(value));
          isOnValue = false;
          end();
        },
        error: (error: Error) => afterWork(() => reject(error)),
        complete: () =>
          afterWork(() => {
            if (running && !isCut) markFinished(subscriber);
            const isRoute = running?.call.request?.type === 'http';
            const value = isRoute ? sentValueOf(last, scope?.handler?.result) : last;
            observer?.onResult({ value });
            const read = running && awaitStreamRead(value, running, running.ended);
            // the stream's reader starts only after completion
            if (read) runAsSubscriber(scope, () => endSafely(() => subscriber.complete()));
            else announceRelease();
            if (scope && !read && !isCut) announceOuterReleases(scope, running.call.site);
            resolve(read);
          }),
      }),
    );
  });
}
