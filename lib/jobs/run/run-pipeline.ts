/**
 * Takes every run of every job through the same four steps:
 *
 * 1. **Admit.** The decorator's policy decides whether this instance may run the job: it leads, holds the lock, owns
 *    shards, or, for `@OncePerTick` and `register`, merely has the job.
 * 2. **Claim.** One admitted instance gets the tick. A once-per-tick job takes a lock on it. The others already hold
 *    a lock, so the record of the next step serves as their claim. That saves a request per run, at a price: while
 *    records cannot be written, their ticks wait.
 * 3. **Record** the start, which also applies pauses and dependencies, and waits for a run that has started late.
 * 4. **Execute**, unless the operator has stopped the run while it waited, and record the end.
 *
 * A requested run, such as a retry, is recorded first, because the log assigns it to one instance. It then passes the
 * same steps inside that record, as do the inner guards of a method. A stored job is admitted by a free slot of its
 * handler, and claimed and recorded in one write.
 *
 * A request to a method that is also a handler is no run of the job. It only gets the method's locks and a signal.
 */
import { createHash, randomBytes } from 'node:crypto';
import { errorMessage } from '../../common/errors.js';
import type { ScheduledCall } from '../../nest/internals/schedule.js';
import { isRequest, refusedRequest } from '../../nest/invocation/handler-requests.js';
import {
  CLOSING,
  skipCall,
  UNTRACKED,
  type AdmissionPolicy,
  type CallGrant,
  type Refusal,
} from '../../nest/invocation/job-tracker.js';
import type { RuntimeContext } from '../../runtime/runtime-context.js';
import type { JobDefinition, RunnableJob } from '../definitions/job-definition.js';
import type { JobRegistry } from '../definitions/job-registry.js';
import type { RunRequest } from '../definitions/run-request.js';
import type { TickCall } from '../definitions/tick-call.js';
import { claimedAs, tickKey } from '../definitions/tick-key.js';
import type { Recording } from '../records/recording.js';
import type { RunSink, RunStart, StartedRun } from '../records/run-journal.js';
import { explainCancelled, PAUSED, REMOVED } from '../records/state/run-reasons.js';
import type { RunLogger } from '../run-logger.js';
import { currentRunScope, type RunScope } from '../run-scope.js';
import type { DueTick, JobScheduler } from '../schedule/job-scheduler.js';
import { wallNowMs } from '../wall-clock.js';
import { DirectCallWarner } from './direct-call-warner.js';
import type { DuplicateRunDetector } from './duplicate-run-detector.js';
import type { LeaderHandoff } from './leader-handoff.js';
import { HandlerScope, type RequestRunner } from './request-runner.js';
import type { RunExecutor, RunGrant } from './run-executor.js';
import { StartCheck } from './start-check.js';
import type { TickAdmission } from './tick-admission.js';
import type { RunOutcome, TickClaim, TickClaimer } from './tick-claimer.js';
import type { TickGrants } from './tick-grants.js';

/** A call on its way through the pipeline. */
interface Run {
  readonly call: ScheduledCall;
  /** Undefined if this process does not know the method as a job, as in a unit test. */
  readonly job: JobDefinition | undefined;
  /**
   * The tick that the call is for. Undefined if another decorator of the method handles the tick: an outer one that has
   * already started the run, or an inner `@OncePerTick`.
   */
  readonly tick: DueTick | undefined;
  /** Called if the call does not get its tick. */
  readonly onRefused?: (why: string) => void;
}

export interface PipelineParts {
  readonly context: RuntimeContext;
  readonly registry: JobRegistry;
  readonly scheduler: JobScheduler;
  readonly duplicates: DuplicateRunDetector;
  readonly admission: TickAdmission;
  readonly handoff: LeaderHandoff;
  readonly claimer: TickClaimer;
  readonly grants: TickGrants;
  readonly recording: Recording;
  readonly executor: RunExecutor;
  readonly requests: RequestRunner;
  readonly log: RunLogger;
}

export class RunPipeline {
  /** The ids of the requested runs that this process is starting or running. */
  private readonly requestedIds = new Set<string>();
  private readonly directCalls: DirectCallWarner;

  constructor(private readonly parts: PipelineParts) {
    this.directCalls = new DirectCallWarner(parts.context);
  }

  /**
   * Runs a scheduled call of `@LeaderOnly`, `@Locked` or `@Sharded`. The decorator's `admission` decides whether this
   * instance may run it, and if so calls `enter`, which records and executes the run.
   */
  async run(call: ScheduledCall, admission: AdmissionPolicy): Promise<unknown> {
    const { context, registry, scheduler, recording, handoff, executor } = this.parts;
    const job = registry.jobOf(call);
    if (isRequest(call.site, call.property))
      return context.shutdown.track(() =>
        admission.admit({ ...UNTRACKED, enter: (grant) => this.parts.requests.serve(job, grant) }),
      );
    const enclosing = scopeOf(job?.name);
    // This call has no tick of its own if `@OncePerTick` handles it, or an outer decorator has started the run.
    const tick = job && !job.isOncePerTick && !enclosing ? scheduler.tickOf(job, call) : undefined;
    const run = { call, job, tick };
    // This is set only for a tick that all instances share, so not for a direct call or an interval of Nest's.
    const timed = job && tick?.tickMs !== undefined && tick.origin !== 'call' && { job, tickMs: tick.tickMs };
    const startedShards =
      timed && timed.job.shards ? recording.recorder?.startedShards(timed.job, timed.tickMs) : 0n;
    let hasEntered = false;
    const policy = (): Promise<unknown> =>
      admission.admit({
        // A new run leaves out the shards that have already started for the tick. An inner guard is confined to the
        // shards of its run.
        excludedShards: enclosing?.shards === undefined ? (startedShards ?? 0n) : ~enclosing.shards,
        ownsTick: ownsTick(run),
        isTimed: Boolean(timed),
        decline: (key, why) =>
          timed &&
          recording.recorder?.declined.add(timed.job, { ...timed, part: partOf(key), why, reason: 'guard' }),
        enter: async (grant) => {
          hasEntered = true;
          const refusal = handoff.refusalOf(job, tick);
          const why = refusal && (await refusal);
          if (why !== undefined) return this.skip(run, admission, { why });
          return this.resultOf(run, admission, await this.record(run, grant, claimOf(run, grant)));
        },
      });
    try {
      return await this.admit(run, admission, policy);
    } catch (error) {
      // Cancelling a run aborts its wait for an inner lock. The run then counts as skipped, not as failed.
      if (enclosing && !hasEntered && executor.skipIfRefused(enclosing, call)) return undefined;
      throw error;
    }
  }

  /**
   * Runs a call of `@OncePerTick` or a registered job.
   *
   * @param isEarly whether it was made before the scheduler's timers could be observed
   */
  async runTick(call: TickCall, isEarly = false): Promise<unknown> {
    const { context, registry, scheduler, admission, handoff, claimer } = this.parts;
    const { site, settings } = call;
    // an overriding method may call a `super` method that also runs once per tick
    const claimed = claimer.enclosing(settings.job);
    if (claimed) return call.body(claimed.lease);
    if (call.isRequest) return context.shutdown.track(() => this.serveRequest(call));
    const job = registry.get(settings.job);
    const requested = scopeOf(settings.job);
    if (requested?.isRecorded) {
      // This is a requested run, such as a retry, whose start is already recorded. It may start however late, because
      // the log has assigned it to this instance alone.
      const order = claimedAs(requested.order, job?.policy.after);
      const { formerJob: _, ...rest } = settings;
      const claim = { site, order, tickMs: order.tickMs, settings: { ...rest, latestMs: Infinity } };
      return context.shutdown.track(() => this.claim({ call, job, tick: undefined }, call, claim));
    }
    const tick = scheduler.claimedTickOf(call);
    const { tickMs, source } = tick;
    // A call is direct if no cron timer has made it. An early call does not count, because its timer could not be
    // observed yet.
    const isDirect = tick.origin === 'call' && !isEarly;
    const run = {
      call,
      job,
      tick,
      ...(isDirect && { onRefused: (why: string) => this.directCalls.onSkipped(call, why) }),
    };
    const subject = { key: () => tickKey(settings.job, tickMs) };
    return this.admit(run, subject, async () => {
      if (tickMs === undefined)
        return this.skip(run, subject, { why: `no tick was due within the last ${settings.latestMs} ms` });
      const why = (await handoff.refusalOf(job, tick)) ?? (await admission.refusalOf(call, tickMs, source));
      return why === undefined
        ? this.claim(run, call, {
            site,
            settings,
            tickMs,
            isDirect: isDirect && call.schedule.kind === 'cron',
          })
        : this.skip({ call }, subject, { why });
    });
  }

  /** Starts a pending run, unless another instance does so first. Never rejects: errors are recorded and logged. */
  async runRequested(job: JobDefinition, order: RunRequest, shards?: bigint): Promise<void> {
    const { context, recording } = this.parts;
    const { recorder } = recording;
    if (!recorder || this.requestedIds.has(order.id)) return;
    this.requestedIds.add(order.id);
    await context.shutdown.track(async () => {
      const started = await recorder.starter.beginRequested(job, order, shards);
      if ('order' in started)
        await this.runRecorded(job, started, recorder, {
          body: () => job.call(),
          startCheck: this.startCheckOf(job, started),
        });
    });
    this.requestedIds.delete(order.id);
  }

  /** Executes a run that its record has assigned to this instance. Never rejects: errors are recorded and logged. */
  async runRecorded<Job extends RunnableJob>(
    job: Job,
    started: StartedRun,
    sink: RunSink<Job>,
    grant: RunGrant,
  ): Promise<void> {
    try {
      await this.parts.executor.execute(job, started, sink, grant);
    } catch (thrown) {
      // Nest's scheduler did not make this call, so it will not log the error.
      this.parts.log.failed({ job: job.name, handler: grant.handler }, `The run ${started.order.id}`, thrown);
    }
  }

  /** Records and executes a call that a decorator of an older release has admitted. */
  async runAdmitted(call: ScheduledCall, body: () => unknown): Promise<unknown> {
    const job = this.parts.registry.jobOf(call);
    const isOwnRun = job && !job.isOncePerTick && !scopeOf(job.name);
    const run = { call, job, tick: isOwnRun ? this.parts.scheduler.tickOf(job, call) : undefined };
    const outcome = await this.record(run, { body }, claimOf(run, { body }));
    return this.resultOf(run, { key: () => call.site }, outcome);
  }

  /**
   * Skips the call if a rule for all jobs forbids it, as during shutdown or a crash loop. Otherwise it calls `policy`,
   * and makes shutdown wait for it. A run that this instance has already claimed may start during shutdown.
   */
  private admit(run: Run, subject: Subject, policy: () => Promise<unknown>): unknown {
    const { context, claimer, duplicates, recording } = this.parts;
    const { call, job, tick } = run;
    if (context.shutdown.closing.aborted && !ownsTick(run) && (tick || !claimer.enclosing()))
      return this.skip(run, subject, CLOSING);
    if (job && tick && tick.origin !== 'call' && recording.recorder?.isCrashLooping(job))
      return this.skip(run, subject, {
        why: 'its last runs crashed, and this instance has only just started',
      });
    // Nest fires a job twice if its class is provided twice, or `ScheduleModule.forRoot()` is imported twice. Ticks that
    // this package fires, and nested calls within the job's own run, cannot be such duplicates.
    const mayComeFromNest = tick ? tick.origin !== 'runtime' : !scopeOf(job?.name);
    const duplicate = mayComeFromNest ? duplicates.skipReason(call) : undefined;
    if (duplicate !== undefined) return this.skip({ call }, subject, { why: duplicate });
    const why = tick?.refusal;
    return why === undefined ? context.shutdown.track(policy) : this.skip(run, subject, { why });
  }

  /**
   * Runs a `@OncePerTick` method for a request, such as an HTTP call, instead of a tick. The request gets a lock with a
   * unique key, which is released when it ends. If `overlap` forbids concurrent runs, it waits and is not skipped.
   */
  private async serveRequest(call: TickCall): Promise<unknown> {
    const { registry, claimer, grants, requests } = this.parts;
    const { site } = call;
    const { formerJob: _, overlap = 'allow', ...rest } = call.settings;
    const settings = {
      ...rest,
      keepMs: 0,
      latestMs: Infinity,
      retries: false,
      hasDefaultTtl: false,
      overlap: overlap === 'allow' ? overlap : 'queue',
    } as const;
    const claim = { site, settings, tickMs: wallNowMs(), part: randomBytes(6).toString('hex') };
    const outcome = await claimer.run(claim, async (claimed) => ({
      result: await requests.serve(
        registry.get(settings.job),
        grants.of({ ...call, settings }, claim, claimed),
      ),
    }));
    if ('why' in outcome) throw refusedRequest(site, outcome.why);
    return outcome.result;
  }

  /** Locks the tick and, if this instance gets it, records and executes the run. */
  private async claim(run: Run, call: TickCall, claim: TickClaim): Promise<unknown> {
    const { claimer, grants } = this.parts;
    const { settings, tickMs } = claim;
    const outcome = await claimer.run(claim, (claimed) =>
      this.record(run, grants.of({ ...call, settings }, claim, claimed), { isClaimed: true }),
    );
    return this.resultOf(run, { key: () => tickKey(settings.job, tickMs) }, outcome);
  }

  /**
   * Records the start of the run and executes it. The call of an inner decorator continues the enclosing run instead,
   * and a call without a job, a tick or a journal just runs its body.
   */
  private async record({ call, job, tick }: Run, grant: RunGrant, claim: RunClaim): Promise<RunOutcome> {
    const { registry, recording, executor } = this.parts;
    const enclosing = scopeOf(job?.name);
    if (enclosing) return { result: await executor.continue(enclosing, { ...grant, call }) };
    if (tick?.source?.isRegistered && !registry.get(tick.source.job)) return { why: REMOVED.error };
    if (job && tick && recording.opening) await recording.opening;
    const journal = job && tick && recording.journalOf(job);
    if (!journal) return { result: await grant.body() };
    const { tickMs = wallNowMs(), source, isResumed } = tick;
    const { shards, signals } = grant;
    const onRecorded = (): void => [tick, grant].forEach(({ onStarted }) => onStarted?.());
    const start = {
      job,
      tickMs,
      source,
      isResumed,
      shards,
      signals,
      // An interval of Nest's looks like a direct call, but with `@OncePerTick` it counts as timed. After a stall it
      // can start a tick that all instances share, and the next tick must wait for that late run.
      isTimed: tick.origin !== 'call' || (job.isOncePerTick && call.schedule.kind === 'interval'),
      onRecorded,
    };
    const started = await journal.begin({ ...start, ...claim });
    if ('why' in started) return started;
    onRecorded();
    const checked = {
      ...grant,
      call,
      isFiredByNest: tick.origin === 'scheduler',
      startCheck: this.startCheckOf(job, started),
    };
    try {
      return { result: await executor.execute(job, started, journal, checked), isNoted: started.isNoted };
    } catch (thrown) {
      // Nest's scheduler logs the error too, but without the job's name
      if (tick.origin === 'scheduler')
        this.parts.log.failed({ job: job.name }, `The run ${started.order.id}`, errorMessage(thrown));
      throw thrown;
    }
  }

  /**
   * Creates the check that stops a run if its job is removed or paused, or the run is cancelled, before the method is
   * called. It sends no request, but uses the cached log, which each heartbeat refreshes while the run is open.
   */
  private startCheckOf({ name, plan }: JobDefinition, { order }: StartedRun): StartCheck {
    const { registry, recording } = this.parts;
    return new StartCheck(() => {
      if (plan.isRegistered && !registry.get(name)) return REMOVED;
      const state = recording.recorder?.logs.job(name);
      const cancelledBy = state?.run(order.id)?.cancelledBy;
      if (cancelledBy !== undefined) return explainCancelled(cancelledBy);
      return state?.data.paused && order.cause !== 'manual' ? PAUSED : undefined;
    });
  }

  private resultOf(run: Run, subject: Subject, outcome: RunOutcome): unknown {
    return 'why' in outcome ? this.skip(run, subject, outcome) : outcome.result;
  }

  /** Reports that the call is skipped, and returns undefined as its result. */
  private skip(
    { call: { site }, onRefused }: Pick<Run, 'call' | 'onRefused'>,
    subject: Subject,
    refusal: Refusal,
  ): undefined {
    onRefused?.(refusal.why);
    return skipCall(this.parts.context, this.parts.executor, { site, key: subject.key(), ...refusal });
  }
}

type Subject = Pick<AdmissionPolicy, 'key'>;
type RunClaim = Pick<RunStart, 'part' | 'isClaimed' | 'isContested'>;

/** Returns the run that encloses the caller, if it is a run of this job. */
function scopeOf(job: string | undefined): RunScope | undefined {
  const scope = currentRunScope();
  return job !== undefined && scope?.job === job && !(scope instanceof HandlerScope) ? scope : undefined;
}

/** Whether the call comes from an inner decorator of a run that has started for a cron tick. */
function ownsTick({ call, job, tick }: Run): boolean {
  return !tick && call.schedule.kind === 'cron' && scopeOf(job?.name)?.order.cause === 'cron';
}

/**
 * Chooses the last part of the run's id, and says whether instances compete for the tick (`isContested`). The log
 * accepts one run per id. Instances that use the same exclusive key derive the same id from it, so only one of them
 * runs the tick. Any other run gets a random id.
 */
function claimOf({ job, tick }: Run, { exclusiveKey: key, shards }: CallGrant): RunClaim {
  const isTimed = tick !== undefined && tick.origin !== 'call';
  if (isTimed && key !== undefined && !job?.shards) return { part: partOf(key), isContested: true };
  return { part: randomBytes(3).toString('hex'), isContested: isTimed && shards !== undefined };
}

function partOf(key: string): string {
  return createHash('sha256').update(key).digest('hex').slice(0, 6);
}
