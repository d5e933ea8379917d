/** Keeps a lock held after a method has returned a stream or an undeclared Observable. */
import { AsyncResource } from 'node:async_hooks';
import { isObservable, Observable } from 'rxjs';
import { forgetAbort, onceAborted } from '../../common/async/abort.js';
import { needsSubscriber } from '../../core/lease/lazy-result.js';
import type { Lease } from '../../core/lease/lease.interface.js';
import { HeldLease, internalSignalOf } from '../../core/lease/lease.js';
import type { ServiceRuntime } from '../service-runtime.js';
import type { GuardedCall, RunningCall } from './guarded-call.js';
import { forwardObservable } from './forward-observable.js';
import { awaitStreamRead } from './returned-stream.js';
import { startIfRunning } from './started-observable.js';
import { isReusable, reusableWrappers } from '../../nest/internals/reusable-result.js';
import { watchRxjsInputs } from '../../nest/internals/rxjs-inputs.js';
import type { ScheduledCall } from '../../nest/internals/schedule.js';
import { refuseGenerator } from '../../nest/methods/guarded-method.js';
import type { Invocation } from '../../nest/methods/invoke.js';
import { warnOfReturnedFunction } from '../../nest/methods/returned-function.js';
import { endSafely } from '../../nest/methods/teardown-errors.js';
import { isStreamedBy } from '../../nest/handlers/streamed-route.js';

/** How long an undeclared Observable keeps its lock while waiting for a first subscriber. */
const OFFER_MS = 1_000;

interface CalledMethod extends Pick<Invocation, 'decorator' | 'site'> {
  /** False if the method is known to return a Promise. */
  readonly isObservable?: boolean | undefined;
}

/**
 * Runs a call under its lock, and resolves with an ordinary result after the release.
 *
 * Two kinds of result go out before it. A stream keeps the lock until it has been read. An Observable's first subscriber
 * inherits the lock, so checks made by the method still hold; reacquiring would let another holder in between. Further
 * or late subscriptions repeat the whole call under their own lock, unless the Observable is connectable, because
 * subscribing to that repeats no work. A late first subscriber may also {@link isReusable reuse} it.
 */
export function runWithDeferredRelease(
  { calls, context }: Pick<ServiceRuntime, 'calls' | 'context'>,
  call: GuardedCall,
  { decorator, site, isObservable: isDeclaredObservable }: CalledMethod,
  scheduled?: ScheduledCall,
): Promise<unknown> {
  return new Promise((resolve, reject) => {
    const body = async (lease: Lease): Promise<unknown> => {
      const watched =
        isDeclaredObservable === false
          ? { returned: call.body(lease), passedOnlyPromises: false }
          : watchRxjsInputs(() => call.body(lease));
      const result = await watched.returned;
      const route = call.route ?? call.request;
      if (!route || !isStreamedBy(route, result)) refuseGenerator(decorator, result, site);
      // With `holdUntil: 'request'`, the caller can still run the function under the lock.
      if (typeof result === 'function' && call.options.holdUntil !== 'request')
        warnOfReturnedFunction(decorator, site, result);
      const running = { context, lease, call };
      if (isObservable(result)) return holdForSubscriber(result, running, isReusable(result, watched));
      if (lease instanceof HeldLease) lease.observer?.onResult({ value: result });
      const streamRead = awaitStreamRead(result, running, ended);
      if (!streamRead) return result;
      resolve(result);
      return streamRead;
    };
    const holdForSubscriber = (
      result: Observable<unknown>,
      running: RunningCall,
      canReuse: boolean,
    ): Promise<void> => {
      const later = needsSubscriber(result) ? calls.observe(call) : result;
      const late = canReuse ? calls.observe({ ...call, body: () => result }) : undefined;
      return new Promise((release) => {
        const offered = offerLock(result, running, { release, ended, later, late });
        if (late) reusableWrappers.add(offered);
        resolve(startIfRunning(result, offered, running, OFFER_MS));
      });
    };
    const guarded = { ...call, body };
    const ended: Promise<unknown> = scheduled ? calls.runScheduled(guarded, scheduled) : calls.run(guarded);
    ended.then(resolve, reject);
  });
}

interface Offer {
  /** Releases the lock, once the given work has settled. */
  readonly release: (work?: Promise<void>) => void;
  /** Settles when the lock has been released. */
  readonly ended: Promise<unknown>;
  /** Serves the subscribers that come after the offer was taken or withdrawn. */
  readonly later: Observable<unknown>;
  /** Replaces `later` for the first subscriber, unless the lock was lost. */
  readonly late: Observable<unknown> | undefined;
}

/** Offers a source and its lock to one subscriber, until the offer times out or the lock is lost. */
function offerLock(source: Observable<unknown>, running: RunningCall, offer: Offer): Observable<unknown> {
  const { context, lease } = running;
  const signal = internalSignalOf(lease);
  /** The async context of the lock, which differs from the subscriber's. */
  const inScope = new AsyncResource('nestjs-interlock.handover');
  let isOffered = true;
  let { late } = offer;
  const close = (): void => {
    isOffered = false;
    timer.clear();
    forgetAbort(signal, withdrawIfLost);
  };
  const withdraw = (): void => {
    if (lease instanceof HeldLease) lease.observer?.onIncomplete();
    close();
    offer.release();
  };
  // The signal also aborts for `atMost`, which leaves the lock held.
  const withdrawIfLost = (): void => {
    if (!isOffered || !(lease instanceof HeldLease ? lease.loss : signal.aborted)) return;
    late = undefined;
    withdraw();
  };
  const timer = context.clock.setTimer(withdraw, OFFER_MS, true);
  onceAborted(signal, withdrawIfLost);
  return new Observable((subscriber) => {
    // the lock was lost before the offer, or the abort listener has not run yet
    withdrawIfLost();
    const underNewLock = late ?? offer.later;
    late = undefined;
    if (!isOffered) return underNewLock.subscribe(subscriber);
    close();
    offer.ended.then(
      () => endSafely(() => subscriber.complete()),
      (error: unknown) => endSafely(() => subscriber.error(error)),
    );
    const unsubscribed = new AbortController();
    // added first, because the subscriber may unsubscribe on a synchronous first value
    subscriber.add(() => unsubscribed.abort());
    const forward = (): Promise<void> =>
      forwardObservable(source, subscriber, unsubscribed.signal, { ...running, ended: offer.ended });
    return offer.release(inScope.runInAsyncScope(forward));
  });
}
