/** Keeps a lock held after a method has returned a stream or an undeclared Observable. */
import { AsyncResource } from 'node:async_hooks';
import { isObservable, Observable, type Subscriber } from 'rxjs';
import { forgetAbort, onceAborted } from '../../common/abort.js';
import type { Timer } from '../../common/clock.js';
import { HeldLease, type Lease } from '../../core/lease/lease.js';
import type { ServiceRuntime } from '../service-runtime.js';
import type { GuardedCall } from './guarded-call.js';
import { forwardObservable, type RunningCall } from './forward-observable.js';
import { awaitStreamRead } from './returned-stream.js';
import { enclosingHandlerCall, isStreamingCall } from '../../nest/requests/handler-call.js';
import type { ScheduledCall } from '../../nest/internals/schedule.js';

/** How long an undeclared Observable keeps its lock while waiting for a first subscriber. */
const OFFER_MS = 1_000;

/** By the transport's arguments of a once-per-key handler: the offer of the handler's outermost decorator. */
const handlerOffers = new WeakMap<object, SubscriptionOffer>();

/**
 * Runs a call whose return type is unknown. A stream keeps the lock until it has been read. An Observable's first
 * subscriber inherits the lock, so checks made by the method still hold; reacquiring would let another holder in
 * between. Further or late subscriptions repeat the whole call under their own lock.
 */
export function runWithDeferredRelease(
  { calls, context }: Pick<ServiceRuntime, 'calls' | 'context'>,
  call: GuardedCall,
  scheduled: ScheduledCall | undefined,
): Promise<unknown> {
  return new Promise((resolve, reject) => {
    const body = async (lease: Lease): Promise<unknown> => {
      const result = await call.body(lease);
      if (!isObservable(result)) {
        if (lease instanceof HeldLease) lease.observer?.onResult?.({ value: result, isEmpty: false });
        const read = awaitStreamRead(result, context, lease, call);
        if (read) resolve(result);
        return read ?? result;
      }
      const offer = new SubscriptionOffer(result, { context, lease, call });
      resolve(offer.stream(ended, () => calls.observe(call)));
      return offer.done;
    };
    const guarded = { ...call, body };
    const ended = scheduled ? calls.runScheduled(guarded, scheduled) : calls.run(guarded);
    ended.then(resolve, reject);
  });
}

/** Offers an Observable and its lock to one subscriber. States: offered → taken, or withdrawn (timeout, lock loss). */
class SubscriptionOffer {
  /** Settles when the lock can be released. */
  readonly done: Promise<void>;
  private isOffered = true;
  private end!: (outcome?: Promise<void>) => void;
  private readonly timer: Timer;
  /** The async context of the lock, which differs from the subscriber's. */
  private readonly inScope = new AsyncResource('nestjs-interlock.handover');
  private readonly enclosingCall = enclosingHandlerCall();

  constructor(
    private readonly source: Observable<unknown>,
    private readonly running: RunningCall,
  ) {
    const { context, lease } = running;
    const { once, request } = running.call;
    if (request && (once || handlerOffers.has(request.args)) && !isStreamingCall(request))
      handlerOffers.set(request.args, this);
    this.done = new Promise((resolve) => {
      this.end = resolve;
    });
    this.timer = context.clock.setTimer(this.expire, OFFER_MS, true);
    onceAborted(lease.signal, this.withdraw);
  }

  /** @param ended settles when the lock has been released */
  stream(ended: Promise<unknown>, callAgain: () => Observable<unknown>): Observable<unknown> {
    return new Observable((subscriber) => {
      // the lock was lost before the offer, or the abort listener has not run yet
      if (this.isOffered && this.running.lease.signal.aborted) this.withdraw();
      if (!this.isOffered) return callAgain().subscribe(subscriber);
      ended.then(
        () => subscriber.complete(),
        (error: unknown) => subscriber.error(error),
      );
      return this.take(subscriber);
    });
  }

  private take(subscriber: Subscriber<unknown>): void {
    const { source, running } = this;
    this.close();
    const unsubscribed = new AbortController();
    // added first, because the subscriber may unsubscribe on a synchronous first value
    subscriber.add(() => unsubscribed.abort());
    this.end(
      this.inScope.runInAsyncScope(() => forwardObservable(source, subscriber, unsubscribed.signal, running)),
    );
  }

  /**
   * Nest does not subscribe if the request was abandoned while the handler ran. A once-per-key handler has then done a
   * part of its work, which a retry would repeat, so the rest runs as abandoned work. It starts at the outermost offer,
   * before any other offer of the request expires: a subscription to an expired offer would call its method again.
   */
  private readonly expire = (): void => {
    const outermost = this.enclosingCall && handlerOffers.get(this.enclosingCall.args);
    if (outermost?.isOffered)
      new Observable((subscriber) => outermost.take(subscriber)).subscribe().unsubscribe();
    if (this.isOffered) this.withdraw();
  };

  private readonly withdraw = (): void => {
    const { lease } = this.running;
    if (lease instanceof HeldLease) lease.observer?.onIncomplete();
    this.close();
    this.end();
  };

  private close(): void {
    this.isOffered = false;
    this.timer.clear();
    forgetAbort(this.running.lease.signal, this.withdraw);
  }
}
