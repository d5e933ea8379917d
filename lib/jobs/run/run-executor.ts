/** The last step of the pipeline: calls a job's body, and determines how its run has ended. */
import { forgetAbort, onceAborted } from '../../common/async/abort.js';
import { describeForStorage } from '../../common/errors/describe-error.js';
import { LockError } from '../../common/errors/errors.js';
import { TimeLimit, timeLimits } from '../../core/holders/time-limit.js';
import type { ScheduledCall } from '../../nest/internals/schedule.js';
import { skipCall, type CallGrant, type RefusalCode } from '../../nest/methods/job-tracker.js';
import { runStorage } from '../../nest/methods/run-storage.js';
import type { JobTelemetry } from '../../runtime/job-telemetry.js';
import { emitHandlerFailure } from '../../runtime/handler-failures.js';
import type { RuntimeContext } from '../../runtime/runtime-context.js';
import { siteOf, type RunnableJob } from '../definitions/job-definition.js';
import { tickKey } from '../definitions/tick-key.js';
import type { RunSink, StartedRun } from '../records/run-journal.js';
import { DROPPED, explain, INTERRUPTED } from '../records/state/run-reasons.js';
import { decideEnding, type EndingDecision, type RunExit } from '../rules/ending-rule.js';
import { retryAfterCrash, retryAfterFailure } from '../rules/retry-rule.js';
import type { RunLogger } from '../run-logger.js';
import { currentRunScope, RunScope } from '../run-scope.js';
import type { SchedulerTimers } from '../schedule/scheduler-timers.js';
import { Delegation } from './delegation.js';
import { RunWatchdog } from './run-watchdog.js';
import type { AdmissionRecheck } from './admission-recheck.js';

export interface RunGrant extends CallGrant {
  /** Whether it holds the lock of its tick. */
  readonly isClaimed?: true;
  /** Keeps that lock after the run, because its next attempt is requested through the records. */
  readonly retainClaim?: () => void;
  /** Called when the start has been recorded, which may be well before the body is called. Idempotent. */
  readonly onStarted?: () => void;
  /** The name of a stored job's handler. */
  readonly handler?: string;
  /** The call of the decorator that has issued it. */
  readonly call?: ScheduledCall;
  /** Whether a cron timer of `@nestjs/schedule` has made that call. */
  readonly isFiredByNest?: boolean;
  /**
   * Stops the run if it is paused or cancelled while it waits. A stored job has none: it waits before it is recorded.
   */
  readonly recheck?: AdmissionRecheck;
}

/** One run in this process. */
class Execution {
  readonly scope: RunScope;
  readonly delegation: Delegation;
  /** The mask of the shards whose work may be incomplete. */
  abandoned = 0n;
  /** Whether the job's next ticks cannot start during this run, because of its lock, its shards or its timer. */
  blocksTicks: boolean;
  /** Whether it blocks them with a lock. */
  holdsLock = false;
  /** Set if the run continues after shutdown has drained, because Nest waits for it. Called when the run ends. */
  onAwaitedEnd: (() => void) | undefined;
  readonly watchdog: RunWatchdog;

  constructor(
    { clock }: RuntimeContext,
    log: RunLogger,
    readonly job: RunnableJob,
    readonly started: StartedRun,
    readonly journal: RunSink<RunnableJob>,
    readonly grant: RunGrant,
  ) {
    this.blocksTicks = job.skipsWhileBusy;
    this.delegation = new Delegation(job.sites);
    this.scope = new RunScope(job.name, started.order, journal.isRecorded, started.dueShards, {
      hasTimeLimit: job.policy.atMostMs !== undefined,
      atMostMsOf: (site) => (job.sites.has(site) ? job.policy.atMostMs : undefined),
      onGuardedCall: (...call) => this.delegation.noteCall(...call),
      onTimeLimit: (site, signal) => {
        if (job.sites.has(site)) this.watchdog.followLimit(signal);
      },
    });
    this.watchdog = new RunWatchdog(clock, {
      job: job.name,
      id: started.order.id,
      atMostMs: job.policy.atMostMs,
      isWatchedByGuard: !job.isOncePerTick,
      acceptsAtMost: () => job.isOncePerTick || this.holdsLock,
      hasRetry: () => this.retryInMs(retryAfterFailure) !== undefined,
      isBlocking: () => this.blocksTicks && journal.isBlocking(job, started),
      abort: (reason) => this.scope.cancelling.abort(reason),
      alert: (alert) => journal.alert(job, started, alert),
      warn: (message) => log.tookLong({ job: job.name, handler: grant.handler }, message),
    });
  }

  /**
   * Whether the run may have stopped early for a shutdown, leaving its work incomplete. That is so if it was still
   * running when the shutdown stopped waiting for jobs (the drain), and its code can have seen the request to stop.
   */
  get mayHaveStoppedForShutdown(): boolean {
    return this.onAwaitedEnd !== undefined && this.scope.wasToldToStop;
  }

  /** A skip returns no result, so the skip of a method that the job calls counts only if the job has returned none. */
  exitWith(result: unknown): RunExit {
    const skip = this.scope.skip ?? (result === undefined ? this.delegation.skipReason : undefined);
    return skip ? { skip } : { result };
  }

  endingOf(exit: RunExit): EndingDecision {
    const { job, started, abandoned, mayHaveStoppedForShutdown } = this;
    const { isRecorded, isCancelled, cancelling } = this.scope;
    const { isTimedOut, isReported } = this.watchdog;
    const stops = {
      isCancelled,
      isTimedOut,
      isAborted: cancelling.signal.aborted,
      mayHaveStoppedForShutdown,
    };
    return decideEnding({ ...started, ...stops, job, isRecorded, isReported, abandoned }, exit);
  }

  retryInMs(rule: typeof retryAfterFailure): number | undefined {
    const { order, isCancelled } = this.scope;
    return rule(this.job.policy, { attempt: order.attempt, isCancelled });
  }
}

export class RunExecutor {
  /** The runs whose end has not been recorded. */
  private readonly executions = new Map<RunScope, Execution>();

  constructor(
    private readonly context: RuntimeContext,
    private readonly log: RunLogger,
    private readonly telemetry: JobTelemetry,
    private readonly timers: Pick<SchedulerTimers, 'delaysShutdown'>,
  ) {
    onceAborted(context.shutdown.drained, () => {
      for (const execution of this.executions.values())
        if (this.isAwaitedByNest(execution)) this.keepAfterDrain(execution);
        else this.interrupt(execution);
    });
  }

  get running(): ReadonlyMap<RunScope, { readonly job: RunnableJob; readonly grant: RunGrant }> {
    return this.executions;
  }

  /** Runs the body in a new scope, and passes its result or error through. */
  async execute<Job extends RunnableJob>(
    job: Job,
    started: StartedRun,
    journal: RunSink<Job>,
    grant: RunGrant,
  ): Promise<unknown> {
    const execution = new Execution(this.context, this.log, job, started, journal, grant);
    const { scope } = execution;
    this.executions.set(scope, execution);
    const { atMostMs } = job.policy;
    if (atMostMs !== undefined) timeLimits.set(scope, new TimeLimit(this.context.clock, atMostMs));
    const end = (exit: RunExit): void => this.end(execution, execution.endingOf(exit));
    try {
      if (this.skipIfRefused(scope)) return end(execution.exitWith(undefined));
      // A shutdown (`isDropped`) or a lost lock (`interruption`) may have ended its wait for an earlier run.
      if (started.isDropped) {
        scope.cancelling.abort(shutdownErrorOf(job));
        return end({ failure: DROPPED });
      }
      if (started.interruption) scope.cancelling.abort(started.interruption.reason);
      started.interruption?.throwIfAborted();
      const result = await runStorage.run(scope, () => this.continue(scope, grant));
      end(execution.exitWith(result));
      return result;
    } catch (error) {
      const reason = started.interruption || execution.mayHaveStoppedForShutdown ? 'interrupted' : 'error';
      end({ failure: { ...describeForStorage(error), reason } });
      if (!scope.isAbort(error)) emitHandlerFailure(this.context, { kind: 'job', site: siteOf(job), error });
      throw error;
    } finally {
      scope.isOpen = false;
      timeLimits.get(scope)?.end();
    }
  }

  /**
   * Runs the body of a grant (a decorator's permission to run) inside a run that has started, and returns its result.
   * It is called for the run's first grant, and again for each inner decorator of the method. The run's signal aborts
   * once all signals of the grant have aborted.
   */
  async continue(scope: RunScope, grant: RunGrant): Promise<unknown> {
    if (this.skipIfRefused(scope, grant.call)) return undefined;
    const { body, signals = [], shards, timeLimit } = grant;
    const execution = this.executions.get(scope);
    if (execution && (grant.blocksTicks || shards)) execution.blocksTicks = true;
    if (execution && grant.blocksTicks) execution.holdsLock = true;
    if (timeLimit) execution?.watchdog.followLimit(timeLimit);
    const follow = (): void => {
      const [first] = signals;
      if (first && signals.every(({ aborted }) => aborted)) scope.cancelling.abort(first.reason);
    };
    follow();
    for (const signal of signals) onceAborted(signal, follow);
    try {
      return await (execution ? execution.delegation.start(() => body(scope.shards)) : body(scope.shards));
    } finally {
      execution?.delegation.noteEnd();
      for (const signal of signals) forgetAbort(signal, follow);
      // The work may be incomplete on the shards that were taken away during the call, or were never granted.
      if (execution && shards)
        execution.abandoned = (scope.shards ?? 0n) & (shards.abandoned(scope) | ~shards.mask);
    }
  }

  /** Marks a run as skipped if the operator has stopped it before its method was called, and returns whether it did. */
  skipIfRefused(scope: RunScope, call?: ScheduledCall): boolean {
    const execution = this.executions.get(scope);
    const refusal = execution?.grant.recheck?.refusal(call);
    if (!execution || !refusal) return false;
    const { job, grant } = execution;
    const markSkipped = (): void => void (scope.skip = refusal);
    scope.isCancelled ||= refusal.reason === 'cancelled';
    grant.retainClaim?.();
    const key = tickKey(job.name, scope.order.tickMs);
    skipCall(this.context, { markSkipped }, { site: siteOf(job), key, why: refusal.error });
    return true;
  }

  /**
   * Called when a decorator has skipped a method call, as when its lock is busy. If the method is the job's own, the
   * current run is marked as skipped. If it is another method, the run counts as skipped only if the job does
   * nothing but call that method, which `Delegation` decides.
   *
   * @param site the label of the skipped method
   */
  markSkipped(site: string, why: string, code: RefusalCode): void {
    const scope = currentRunScope();
    const execution = scope && this.executions.get(scope);
    // A call that was skipped for a shutdown may leave the run's work incomplete, so it counts as a request to stop.
    if (code === 'shutdown') scope?.onStopSeen();
    // An `overlap` of another method is not an overlap of this job's runs, so it is recorded as `guard`.
    if (execution?.job.sites.has(site)) execution.scope.skip = explain(code, why);
    else execution?.delegation.noteSkip(explain(code === 'shutdown' ? code : 'guard', why));
  }

  /** Whether Nest delays the shutdown for this run, as for `waitForCompletion`, and no `shutdownTimeout` is set. */
  private isAwaitedByNest({ job, grant }: Execution): boolean {
    const { hasDefaultShutdownTimeout = false } = this.context.server.settings;
    return (
      job.skipsWhileBusy &&
      grant.isFiredByNest === true &&
      hasDefaultShutdownTimeout &&
      this.timers.delaysShutdown
    );
  }

  /**
   * Lets a run that Nest waits for keep its leases and its open record beyond the drain. Its signal still aborts, so
   * that it can stop early instead of making the shutdown wait for all its work.
   */
  private keepAfterDrain(execution: Execution): void {
    const { job, scope } = execution;
    execution.onAwaitedEnd = this.context.shutdown.awaitedRuns.add(job.groupKey, () =>
      this.interrupt(execution),
    );
    scope.cancelling.abort(shutdownErrorOf(job));
  }

  /**
   * Ends a run that is still in progress when shutdown has drained. The connection closes next, so it is recorded as
   * interrupted now. Whatever the body does later is not recorded.
   */
  private interrupt(execution: Execution): void {
    const { job, scope, started, grant } = execution;
    const retryInMs = execution.retryInMs(retryAfterCrash);
    // A run without a record cannot request its retry through the log. It is left unrecorded, and the release of its
    // lock lets another instance take over.
    if (retryInMs !== undefined && !started.isNoted) this.executions.delete(scope);
    else grant.retainClaim?.();
    this.end(execution, { ...execution.endingOf({ failure: INTERRUPTED }), retryInMs });
    scope.cancelling.abort(shutdownErrorOf(job));
  }

  /** Stops the run's watchdog, and passes its outcome to the journal and the metrics, unless it has already ended. */
  private end(
    { job, scope, started, journal, grant, watchdog, onAwaitedEnd }: Execution,
    { retainsClaim, ...ending }: EndingDecision,
  ): void {
    if (retainsClaim) grant.retainClaim?.();
    watchdog.stop();
    onAwaitedEnd?.();
    if (!this.executions.delete(scope)) return;
    journal.end(job, started, ending, scope.lines);
    this.telemetry.onRunEnded?.({
      job: job.name,
      handler: grant.handler,
      outcome: ending.outcome,
      durationMs: watchdog.elapsedMs,
    });
  }
}

export function shutdownErrorOf({ name }: RunnableJob): LockError {
  return new LockError(
    `This run of ${name} must stop: the application is closing, and shutdownTimeout has passed.`,
  );
}
