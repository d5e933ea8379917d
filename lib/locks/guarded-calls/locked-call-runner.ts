/** Executes the calls of `@Locked` and `LockInterceptor`. */
import type { Observable } from 'rxjs';
import { withAnySignal } from '../../common/async/abort.js';
import type { LockTimeoutError, LockUnavailableError } from '../../common/errors/errors.js';
import type { Lease } from '../../core/lease/lease.interface.js';
import { HeldLease, internalSignalOf } from '../../core/lease/lease.js';
import type { ResolvedLockOptions } from '../../core/input/options.js';
import type { ScheduledCall } from '../../nest/internals/schedule.js';
import { runAsBoundary } from '../../nest/methods/boundary.js';
import { isRequest } from '../../nest/methods/handler-requests.js';
import { CLOSING, type AdmissionSteps, type JobTracker } from '../../nest/methods/job-tracker.js';
import { runStorage } from '../../nest/methods/run-storage.js';
import { withTimeLimit } from '../../runtime/at-most.js';
import type { RuntimeContext } from '../../runtime/runtime-context.js';
import type { GuardedCall } from './guarded-call.js';
import { rejecting } from '../../common/async/rejecting.js';
import { CallRecord } from '../../core/holders/call-record.js';
import { LockSource } from '../../core/holders/lock-source.js';
import type { LockCall } from '../../core/input/lock-call.js';
import type { LockSteps } from '../lock-steps.js';
import { observeCall } from './observe-call.js';
import { busyReason, RefusalHandler, UNAVAILABLE } from './refusal-handler.js';

/** Runs calls under the locks of one service. A body never runs without its lock. */
export class LockedCallRunner {
  protected readonly refusals: RefusalHandler;

  /** @param jobs the job tracker to use if a call has none of its own */
  constructor(
    protected readonly context: RuntimeContext,
    protected readonly steps: LockSteps,
    private readonly jobs: JobTracker,
  ) {
    this.refusals = new RefusalHandler(context, jobs);
  }

  /**
   * Runs the call's body under its lock. If the lock is busy or the server is unavailable, the call's `onBusy` or
   * `onUnavailable` decides the result.
   *
   * @param signal cancels the wait, in place of the signal in the call's options
   */
  run(call: GuardedCall, signal?: AbortSignal): Promise<unknown> {
    return rejecting(() => {
      const { site, outage, skips, once, hasOnBusy, result } = call;
      // The metrics start a skip counter at 0 for each of these methods. Decorated methods are added at startup, but an
      // interceptor learns which handler it guards only when that is called.
      if (skips || outage?.skips || once) this.context.skippableSites?.add(site);
      const options = this.steps.resolve(call.options);
      const atMostMs = call.atMostMs ?? runStorage.getStore()?.atMostMsOf?.(site);
      const record = call.record ?? new CallRecord(new LockSource(site, atMostMs));
      const lockCall = {
        site,
        record,
        result,
        expectsBusy: skips,
        hasOnBusy,
        failsFast: outage !== undefined,
      };
      return this.acquireAndRun(call, signal ? { ...options, signal } : options, lockCall);
    });
  }

  /**
   * Like {@link run}, for a scheduled method. The call becomes a job run once it has acquired its lock. A request to
   * the method waits for the lock like any other request, and only gets the job's signal.
   */
  async runScheduled(call: GuardedCall, scheduled: ScheduledCall): Promise<unknown> {
    const { jobs = this.jobs } = call;
    if (jobs.serve && isRequest(scheduled.site, scheduled.property)) {
      const body = (lease: Lease): unknown =>
        jobs.serve?.(scheduled, { signals: [internalSignalOf(lease)], body: () => call.body(lease) });
      return this.run({ ...call, body });
    }
    return jobs.run(scheduled, {
      key: () => firstKeyOf(call),
      admit: (steps) => runAsBoundary(() => this.admit(call, scheduled, steps)),
    });
  }

  /** Like {@link run}, for a body that returns an Observable; see {@link observeCall}. */
  observe(call: GuardedCall, isUncancellable = false): Observable<unknown> {
    return observeCall(this.context, this.steps, call, isUncancellable, (end, guarded) =>
      this.runUntil(end, guarded),
    );
  }

  /** Acquires the call's keys, and runs its body under them and within its `atMost`, or else handles the refusal. */
  protected acquireAndRun(
    call: GuardedCall,
    options: ResolvedLockOptions,
    lockCall: LockCall,
  ): Promise<unknown> {
    const { steps } = this;
    const { atMostMs, site, body } = call;
    return steps.acquire(call.keys(), options, lockCall).then((result) => {
      if (!(result instanceof HeldLease)) return this.refusals.refuse(call, result);
      if (atMostMs === undefined) return steps.guard(result, options, body);
      return withTimeLimit(this.context, result, atMostMs, site, () =>
        steps.guard(result, options, (lease) => {
          runStorage.getStore()?.onTimeLimit?.(site, internalSignalOf(lease));
          return body(lease);
        }),
      );
    });
  }

  /**
   * Acquires the lock of a scheduled call, and passes the call on to the job pipeline while it holds that lock.
   *
   * During shutdown the call is skipped, with two exceptions, in which the other instances leave the tick to this one:
   *
   * - This instance has already claimed the run. It stops waiting for the lock, and makes one last attempt.
   * - The call is a single attempt (`wait: 0`) for a cron tick. It is completed, because its brief hold of the lock may
   *   already have made the others skip that tick.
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
    // `end` cancels the acquisition: normally when shutdown begins, but for the single attempt of an unclaimed cron
    // tick only when shutdown has drained.
    const end = schedule.kind === 'cron' && waitMs === 0 && !claimed ? drained : closing;
    const skip = (): undefined => this.refusals.skip(call, firstKeyOf(call), CLOSING);
    const body = (lease: Lease): unknown => {
      if (claimed) claimed.isWaiting = false;
      if (end.aborted && !isClaimed) return skip();
      return steps.enter({
        signals: [internalSignalOf(lease)],
        timeLimit: call.atMostMs === undefined ? undefined : internalSignalOf(lease),
        blocksTicks: mode === 'exclusive',
        // Only an exclusive lock with `wait: 0` means "once per tick". A user who lets the lock wait, or shares it,
        // wants several instances to run the tick.
        exclusiveKey: mode === 'exclusive' && waitMs === 0 ? lease.key : undefined,
        body: () => {
          if (lease instanceof HeldLease) lease.assertFresh();
          return call.body(lease);
        },
      });
    };
    // The call's fallbacks are wrapped to tell the pipeline that this instance has not run the tick.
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
      // Shutdown has cancelled the wait of a claimed run, which gets its last attempt here.
      return this.run({ ...call, options: { ...call.options, wait: 0 }, skips: false, whenBusy: skip });
    }
  }

  /** Runs a guarded call whose wait is also cancelled by `end`. */
  private runUntil(end: AbortSignal, call: GuardedCall): Promise<unknown> {
    return withAnySignal([call.options.signal, call.disconnected, end], (signal) => this.run(call, signal));
  }
}

function firstKeyOf({ keys }: GuardedCall): string {
  const result = keys();
  return typeof result === 'string' ? result : (result[0] ?? '');
}
