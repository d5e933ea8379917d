/** Keeps a lock held after a method has returned a stream, or an Observable in its Promise. */
import { AsyncResource } from 'node:async_hooks';
import { isObservable, Observable, throwError } from 'rxjs';
import { forgetAbort, onceAborted } from '../../common/async/abort.js';
import { LockError, quote } from '../../common/errors/errors.js';
import { needsSubscriber } from '../../core/lease/lazy-result.js';
import type { Lease } from '../../core/lease/lease.interface.js';
import { HeldLease, internalSignalOf } from '../../core/lease/lease.js';
import type { ServiceRuntime } from '../service-runtime.js';
import type { GuardedCall, RunningCall } from './guarded-call.js';
import { forwardObservable } from './forward-observable.js';
import { awaitStreamRead } from './returned-stream.js';
import { startIfRunning } from './started-observable.js';
import type { ScheduledCall } from '../../nest/internals/schedule.js';
import { refuseGenerator } from '../../nest/methods/guarded-method.js';
import type { Invocation } from '../../nest/methods/invoke.js';
import { handledIfLogged } from '../../nest/methods/observable-results.js';
import { warnOfReturnedFunction } from '../../nest/methods/returned-function.js';
import { endSafely } from '../../nest/methods/teardown-errors.js';
import { isStreamedBy } from '../../nest/handlers/streamed-route.js';

/** How long an Observable keeps its lock while waiting for its subscriber. Nest does not subscribe after a disconnect. */
const OFFER_MS = 1_000;

interface GuardedCode extends Pick<Invocation, 'decorator' | 'site'> {
  /** Called if the code has returned an Observable that needs a subscriber. Throws unless that is certain to come. */
  readonly checkObservable?: () => void;
}

/**
 * Runs a call under its lock, and resolves with an ordinary result after the release.
 *
 * Two kinds of result go out before it. A stream keeps the lock until it has been read. An Observable's subscriber
 * inherits the lock, so checks made by the method still hold; reacquiring would let another holder in between.
 */
export function runWithDeferredRelease(
  { calls, context }: Pick<ServiceRuntime, 'calls' | 'context'>,
  call: GuardedCall,
  { decorator, site, checkObservable }: GuardedCode,
  scheduled?: ScheduledCall,
): Promise<unknown> {
  const outcome = new Promise((resolve, reject) => {
    const body = async (lease: Lease): Promise<unknown> => {
      const result = await call.body(lease);
      const route = call.route ?? call.request;
      if (!route || !isStreamedBy(route, result)) refuseGenerator(decorator, result, site);
      // With `holdUntil: 'request'`, the caller can still run the function under the lock.
      if (typeof result === 'function' && call.options.holdUntil !== 'request')
        warnOfReturnedFunction(decorator, site, result);
      const running = { context, lease, call };
      if (isObservable(result)) return holdForSubscriber(result, running);
      if (lease instanceof HeldLease) lease.observer?.onResult({ value: result });
      const streamRead = awaitStreamRead(result, running, ended);
      if (!streamRead) return result;
      resolve(result);
      return streamRead;
    };
    const holdForSubscriber = (result: Observable<unknown>, running: RunningCall): Promise<void> =>
      new Promise((release) => {
        if (needsSubscriber(result)) checkObservable?.();
        resolve(startIfRunning(result, offerLock(result, running, { release, ended }), running, OFFER_MS));
      });
    const guarded = { ...call, body };
    const ended: Promise<unknown> = scheduled ? calls.runScheduled(guarded, scheduled) : calls.run(guarded);
    ended.then(resolve, (error: Error) => reject(handledIfLogged(outcome, error)));
  });
  return outcome;
}

interface Offer {
  /** Releases the lock, once the given work has settled. */
  readonly release: (work?: Promise<void>) => void;
  /** Settles when the lock has been released. */
  readonly ended: Promise<unknown>;
}

/**
 * Offers a source and its lock to one subscriber, until the offer times out or the lock is lost. Any other subscriber
 * gets an error, unless the source is connectable, because subscribing to that starts no work.
 */
function offerLock(source: Observable<unknown>, running: RunningCall, offer: Offer): Observable<unknown> {
  const { context, lease } = running;
  const signal = internalSignalOf(lease);
  /** The async context of the lock, which differs from the subscriber's. */
  const inScope = new AsyncResource('nestjs-interlock.handover');
  let isOffered = true;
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
    if (isOffered && (lease instanceof HeldLease ? lease.loss : signal.aborted)) withdraw();
  };
  const timer = context.clock.setTimer(withdraw, OFFER_MS, true);
  onceAborted(signal, withdrawIfLost);
  return new Observable((subscriber) => {
    // the lock was lost before the offer, or the abort listener has not run yet
    withdrawIfLost();
    if (!isOffered)
      return (needsSubscriber(source) ? throwError(() => refusalOf(running)) : source).subscribe(subscriber);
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

function refusalOf({ lease, call }: RunningCall): Error {
  const loss = lease instanceof HeldLease ? lease.loss : undefined;
  return (
    loss ??
    new LockError(
      `The Observable of ${call.site} did not run for this subscriber, because ${quote(lease.key)} is held only for one that comes within a second. Await lastValueFrom() under the lock, or let a method declare the return type Observable, so that each subscription acquires it.`,
      { key: lease.key },
    )
  );
}
