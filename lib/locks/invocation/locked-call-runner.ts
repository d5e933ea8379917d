/** Executes the calls of `@Locked` and `LockInterceptor`. */
import { from, isObservable, Observable } from 'rxjs';
import { withAnySignal } from '../../common/abort.js';
import { errorMessage, LockError, LockTimeoutError, LockUnavailableError } from '../../common/errors.js';
import { WarnOnce } from '../../common/warn-once.js';
import { errorOf, type AcquireFailure } from '../../core/acquire/acquire-failure.js';
import { currentScope } from '../../core/context/context.js';
import { HeldLease, type Lease } from '../../core/lease/lease.js';
import type { ResolvedLockOptions } from '../../core/input/options.js';
import { identityOf } from '../../core/lease/owner.js';
import type { ScheduledCall } from '../../nest/internals/schedule.js';
import { runAsBoundary } from '../../nest/invocation/boundary.js';
import {
  CLOSING,
  markDeclined,
  skipCall,
  type AdmissionSteps,
  type JobTracker,
} from '../../nest/invocation/job-tracker.js';
import { runAsHandler } from '../../nest/requests/handler-call.js';
import { rabbitMqDeliveryOf } from '../../nest/requests/rabbitmq-delivery.js';
import { runStorage } from '../../nest/invocation/run-storage.js';
import { withTimeLimit } from '../../runtime/at-most.js';
import type { RuntimeContext } from '../../runtime/runtime-context.js';
import { isOutage } from './fallback.js';
import { forwardObservable } from './forward-observable.js';
import type { GuardedCall } from './guarded-call.js';
import { HangDetector, LONG_CALLBACK_MS } from '../../runtime/hang-detector.js';
import { rejecting } from '../../common/rejecting.js';
import { CallRecord } from '../../core/holders/call-record.js';
import { LockSource } from '../../core/holders/lock-source.js';
import type { LockCall } from '../../core/input/lock-call.js';
import type { LockSteps } from '../lock-steps.js';

const UNAVAILABLE = 'the lock server is unavailable';
/** How long interceptors and exception filters have to settle the message of a handler that did not run. */
const ACKNOWLEDGE_MS = 1_000;

/** Runs calls under the locks of one service. A body never runs without its lock. */
export class LockedCallRunner {
  private readonly hangs: HangDetector;
  private readonly warned = new WarnOnce();

  /** @param jobs for calls that bring no tracker of their own */
  constructor(
    protected readonly context: RuntimeContext,
    protected readonly steps: LockSteps,
    private readonly jobs: JobTracker,
  ) {
    this.hangs = new HangDetector(context, LONG_CALLBACK_MS);
  }

  /** @param signal replaces that of the call's options */
  run(call: GuardedCall, signal?: AbortSignal): Promise<unknown> {
    return rejecting(() => {
      const { site, outage, skips, once, hasOnBusy } = call;
      // An interceptor learns its handler only from a call.
      if (skips || outage?.skips || once) this.context.skippableSites?.add(site);
      const options = this.steps.resolve(call.options);
      const atMostMs = call.atMostMs ?? runStorage.getStore()?.atMostMsOf?.(site);
      const record = call.record ?? new CallRecord(new LockSource(site, atMostMs));
      const lockCall = { site, record, expectsBusy: skips, hasOnBusy, failsFast: outage !== undefined };
      return this.acquireAndRun(call, signal ? { ...options, signal } : options, lockCall);
    });
  }

  /** Like {@link run}, for a scheduled method, whose admission policy is to hold the lock. */
  async runScheduled(call: GuardedCall, scheduled: ScheduledCall): Promise<unknown> {
    const { jobs = this.jobs } = call;
    return jobs.run(scheduled, {
      key: () => firstKeyOf(call),
      admit: (steps) => runAsBoundary(() => this.admit(call, scheduled, steps)),
    });
  }

  /**
   * Guards a body that returns an Observable. Each subscription acquires the lock and releases it on completion, error
   * or unsubscription, unless `AbandonedWork` keeps it. Unsubscribing also cancels the wait.
   *
   * @param isUncancellable whether the work continues after unsubscription, like a Promise; the lock is then held until
   *   the first value
   */
  observe(call: GuardedCall, isUncancellable = false): Observable<unknown> {
    return new Observable((subscriber) => {
      const unsubscribed = new AbortController();
      const relay = (result: unknown, lease?: Lease): Promise<void> | undefined =>
        unsubscribed.signal.aborted
          ? undefined
          : forwardObservable(
              isObservable(result) ? result : from([result]),
              subscriber,
              unsubscribed.signal,
              lease && { context: this.context, lease, call },
              lease && isUncancellable,
            );
      const body = async (lease: Lease): Promise<void> => {
        const observer = lease instanceof HeldLease ? lease.observer : undefined;
        if (subscriber.closed) return observer?.onIncomplete();
        const running = new Set<Promise<unknown>>();
        const scope = currentScope();
        if (scope && call.handler) scope.handler = { method: call.handler, started: false, running };
        try {
          // Nest subscribes outside the handler's async context, in which a further decorator finds the request.
          const request = call.handler ? undefined : call.request;
          const source = await (request ? runAsHandler(request, () => call.body(lease)) : call.body(lease));
          if (unsubscribed.signal.aborted) observer?.onIncomplete();
          await relay(source, lease);
          if (running.size > 0) subscriber.complete();
        } catch (error) {
          if (running.size === 0) throw error;
          subscriber.error(error);
        }
        // An inner interceptor has answered early. The response goes out, and the handler keeps the lock.
        if (running.size > 0) await Promise.allSettled(running);
      };
      // emits undefined too, because Nest treats an empty Observable as an error
      const answers = mapAnswers(call, async (answer) => relay(await answer));
      this.runUntil(unsubscribed.signal, { ...call, ...answers, body }).then(
        () => subscriber.complete(),
        (error: unknown) => subscriber.error(error),
      );
      return () => unsubscribed.abort(new LockError('The subscriber has unsubscribed.'));
    });
  }

  protected acquireAndRun(
    call: GuardedCall,
    options: ResolvedLockOptions,
    lockCall: LockCall,
  ): Promise<unknown> {
    const { steps } = this;
    const { atMostMs, site, body } = call;
    return steps.acquire(call.keys(), options, lockCall).then((result) => {
      if (!(result instanceof HeldLease)) return this.refuse(call, result);
      if (atMostMs === undefined) return steps.guard(result, options, body);
      return withTimeLimit(this.context, result, atMostMs, site, () =>
        steps.guard(result, options, (lease) => {
          runStorage.getStore()?.onTimeLimit?.(site, lease.signal);
          return body(lease);
        }),
      );
    });
  }

  /**
   * Applies `onBusy` or `onUnavailable`. They concern only this acquisition, not such an error that the body throws or
   * that is an abort reason.
   */
  protected refuse(call: GuardedCall, failure: AcquireFailure): unknown {
    const { site, outage } = call;
    const { name: key, verdict } = failure;
    const error = errorOf(failure);
    if (verdict.kind === 'busy' && error instanceof LockTimeoutError) {
      if (call.skips) this.skip(call, key, busyReason(error, verdict.unsent !== undefined));
      else markDeclined(site);
      // not answered here like the other skips, because an existing application may respond in an outer interceptor
      if (call.skips && call.response?.()?.awaitsHandler)
        this.warnOnce(`unanswered ${site}`, () => unansweredWarning(site));
      return this.answer('onBusy', call, () => call.whenBusy(error));
    }
    if (!outage || !isOutage(failure) || !(error instanceof LockUnavailableError))
      return this.reject(call, error);
    this.context.log.warn(`${site} did not run, because ${UNAVAILABLE}: ${errorMessage(error.cause)}`, error);
    if (outage.skips) this.skip(call, key, UNAVAILABLE);
    else markDeclined(site);
    if (outage.skips) call.response?.()?.sendEmpty();
    return this.answer('onUnavailable', call, () => outage.answer(error));
  }

  /** Returns the result of a fallback, and reports it if it hangs or leaves a broker waiting. */
  protected answer(option: string, call: GuardedCall, fallback: () => unknown): unknown {
    const check = (): void => this.expectAcknowledgement(call, `an ${option} function`);
    let result: unknown;
    try {
      result = fallback();
      return result instanceof Promise ? this.hangs.watch(`${option} of ${call.site}`, () => result) : result;
    } finally {
      if (result instanceof Promise) result.then(check, check);
      else check();
    }
  }

  /** Fails a call that did not run and has no fallback. */
  protected reject(call: GuardedCall, error: unknown): never {
    this.expectAcknowledgement(call, 'an exception filter');
    throw error;
  }

  /** @param id not derived from a call's values */
  protected warnOnce(id: string, message: () => string): void {
    if (this.warned.admit(id)) this.context.log.warn(message());
  }

  /** @param place where the application should settle the message */
  private expectAcknowledgement({ site, request }: GuardedCall, place: string): void {
    const delivery = request && rabbitMqDeliveryOf(request);
    if (!delivery?.isUnsettled) return;
    const check = (): void => {
      if (delivery.isUnsettled && !this.context.shutdown.closing.aborted)
        this.warnOnce(`unacknowledged ${site} ${place}`, () => unacknowledgedWarning(site, place));
    };
    this.context.clock.setTimer(check, ACKNOWLEDGE_MS, true);
  }

  /**
   * Shutdown starts no new job, except for a tick that the other instances leave to this one. A claimed run therefore
   * still starts, but no longer waits for its lock. A single attempt for a cron tick is completed too, because it may
   * already have made the others skip that tick.
   */
  private async admit(
    call: GuardedCall,
    { schedule }: ScheduledCall,
    steps: AdmissionSteps,
  ): Promise<unknown> {
    const { closing, drained } = this.context.shutdown;
    const { mode, waitMs } = this.steps.resolve(call.options);
    const claimed = (call.jobs ?? this.jobs).claimedRun();
    const isClaimed = claimed !== undefined || steps.ownsTick === true;
    const end = schedule.kind === 'cron' && waitMs === 0 && !claimed ? drained : closing;
    const skip = (): undefined => this.skip(call, firstKeyOf(call), CLOSING);
    const body = (lease: Lease): unknown => {
      if (claimed) claimed.isWaiting = false;
      if (end.aborted && !isClaimed) return skip();
      return steps.enter({
        signals: [lease.signal],
        timeLimit: call.atMostMs === undefined ? undefined : lease.signal,
        blocksTicks: mode === 'exclusive',
        // a lock that waits or is shared lets several instances run a tick on purpose
        exclusiveKey: mode === 'exclusive' && waitMs === 0 ? lease.key : undefined,
        body: () => {
          if (lease instanceof HeldLease) lease.assertFresh();
          return call.body(lease);
        },
      });
    };
    const whenBusy = (error: LockTimeoutError): unknown => {
      steps.decline(error.key ?? '', busyReason(error, false));
      return call.whenBusy(error);
    };
    const { outage: handler } = call;
    const outage = handler && {
      ...handler,
      answer: (error: LockUnavailableError): unknown => {
        steps.decline(error.key ?? '', UNAVAILABLE);
        return handler.answer(error);
      },
    };
    if (claimed) claimed.isWaiting = true;
    try {
      return await this.runUntil(end, { ...call, body, whenBusy, outage });
    } catch (error) {
      if (error !== end.reason) throw error;
      if (!isClaimed || drained.aborted) return skip();
      return this.run({ ...call, options: { ...call.options, wait: 0 }, skips: false, whenBusy: skip });
    }
  }

  private skip({ site, jobs = this.jobs }: GuardedCall, key: string, why: string): undefined {
    return skipCall(this.context, jobs, { site, key, why });
  }

  /** Runs a guarded call whose wait is also cancelled by `end`. */
  private runUntil(end: AbortSignal, call: GuardedCall): Promise<unknown> {
    return withAnySignal([call.options.signal, call.disconnected, end], (signal) => this.run(call, signal));
  }
}

/** Passes each result that replaces the body's through `map`. */
function mapAnswers(
  { whenBusy, outage, once }: GuardedCall,
  map: (answer: unknown) => unknown,
): Pick<GuardedCall, 'whenBusy' | 'outage' | 'once'> {
  return {
    whenBusy: (error) => map(whenBusy(error)),
    outage: outage && { ...outage, answer: (error) => map(outage.answer(error)) },
    once: once && { ...once, whenDuplicate: (error) => map(once.whenDuplicate(error)) },
  };
}

function unansweredWarning(site: string): string {
  return `${site} was skipped, but sends its own response with @Res(), so the client gets none. Send it from an onBusy function, or use onBusy: 'throw'.`;
}

function unacknowledgedWarning(site: string, place: string): string {
  return `${site} did not run, and nothing acknowledged its RabbitMQ message. The consumer stops when such messages reach its prefetchCount. Call ack() or nack() in ${place}.`;
}

function firstKeyOf({ keys }: GuardedCall): string {
  const result = keys();
  return typeof result === 'string' ? result : (result[0] ?? '');
}

function busyReason({ holder }: LockTimeoutError, isUnsent: boolean): string {
  if (isUnsent) return 'the wait timed out before the request was sent';
  return holder === undefined ? 'another waiter is ahead' : `it is held by ${identityOf(holder)}`;
}
