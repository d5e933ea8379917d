import { AsyncLocalStorage } from 'node:async_hooks';
import { randomBytes } from 'node:crypto';
import { Logger } from '@nestjs/common';
import type { GuardRunner } from '../nest/invocation/guard-runner.js';
import type { ScheduledCall } from '../nest/internals/schedule.js';
import { LockConfigurationError, quote } from '../common/errors.js';
import type { CronTicks } from './cron-ticks.js';
import { describeError } from '../common/describe-error.js';
import { isSameSchedule } from './job-plan.js';
import { JobTimer, type FiredTick } from './job-timer.js';
import type { FailureReporter } from './records/failure-reporter.js';
import type { Order, JobPlan } from './records/job-entry.js';
import type { KnownJob } from './known-job.js';
import type { Recorder, RunCall } from './records/recorder.js';
import { currentRunScope, outsideOfRuns } from './run-scope.js';
import type { Watch } from './records/watch.js';
import { wallNowMs } from './wall-clock.js';

/** A cron job that fires later than this is not known by its tick. */
const LOOK_BACK_MS = 60_000;
const CLOSE_LIMIT_MS = 2_000;
/** Longer than replicas and their clocks are apart as a rule. */
const STEP_BACK_MS = 50;
const MOST_STEPS = 10;

/** The jobs of one process and their runs; while nobody has opened it, everything runs as if there were none. */
export class JobBook {
  readonly jobs = new Map<string, KnownJob>();
  /** Opens the book. Set when the application has started. */
  start: (() => Promise<void>) | undefined;
  /** Takes the place of the recorder where no records are kept. */
  reporter: FailureReporter | undefined;
  /** Jobs declared with `disabled: true` whose timers have not been started. */
  private readonly disabled = new Map<string, KnownJob>();
  /** Ticks of {@link JobTimer} on their way through a job's decorators. */
  private readonly fired = new Map<string, FiredTick>();
  private readonly logger = new Logger('JobService');
  /** Keeps the async context of a request that changes a job out of later runs. */
  private readonly inStartupContext = AsyncLocalStorage.snapshot();
  private timer: JobTimer | undefined;
  private readonly methods = new WeakMap<object, Map<string, KnownJob>>();
  private recorder: Recorder | undefined;
  private watch: Watch | undefined;

  constructor(
    private readonly runner: GuardRunner,
    private readonly times: CronTicks,
  ) {
    times.onTimerChanged = () => void this.activate().then(() => this.look());
  }

  /** Notes a job of this process, before the book is opened. */
  note(job: KnownJob, instance: object, method: string, isDisabled = false): void {
    if (this.jobs.get(job.name)?.plan.isRegistered) throw nameInUse(job.name);
    const jobs = isDisabled ? this.disabled : this.jobs;
    if (!jobs.has(job.name)) jobs.set(job.name, job);
    const methods = this.methods.get(instance) ?? new Map<string, KnownJob>();
    this.methods.set(instance, methods.set(method, job));
  }

  /** Adds or replaces a registered job. If the server is unreachable, a later heartbeat records it. */
  async register(job: KnownJob): Promise<void> {
    if (this.jobs.get(job.name)?.declared ?? this.disabled.has(job.name)) throw nameInUse(job.name);
    this.jobs.set(job.name, job);
    if (!this.start) return;
    await this.start();
    this.setTimer(job);
    await this.recorder?.sync(job);
  }

  /** @returns whether the job was registered in this process */
  unregister(name: string): boolean {
    if (!this.jobs.get(name)?.plan.isRegistered) return false;
    this.timer?.delete(name);
    return this.jobs.delete(name);
  }

  get hasDisabledJobs(): boolean {
    return this.disabled.size > 0;
  }

  /** Adds the disabled jobs whose timers the user has started. */
  async activate(): Promise<void> {
    if (!this.start || this.jobs.size + this.disabled.size === 0) return;
    this.times.observeTimers();
    for (const job of this.disabled.values()) {
      if (!job.isStarted()) continue;
      this.disabled.delete(job.name);
      this.jobs.set(job.name, job);
    }
    if (this.jobs.size > 0) await this.start();
  }

  /** Fires the schedule in force, unless the job's own timer does. */
  setTimer(job: KnownJob): void {
    if (!job.isOncePerTick || this.jobs.get(job.name) !== job) return;
    const plan = this.recorder?.schedules.inForce(job) ?? job.plan;
    if (job.declared && (!plan.isOncePerTick || isSameSchedule(plan, job.plan)))
      return this.timer?.delete(job.name);
    const { clock, work } = this.runner;
    this.timer ??= new JobTimer(clock, this.times, work.closing, (name, tick) =>
      this.inBackground(() => this.fire(name, tick)),
    );
    this.timer.set(job.name, plan);
  }

  /** The tick for which {@link JobTimer} is calling the job. */
  takeFired(name: string): FiredTick | undefined {
    const tick = this.fired.get(name);
    this.fired.delete(name);
    return tick;
  }

  /** The reason not to claim a tick, if there is one. */
  async objection(name: string, tickMs: number, source: JobPlan | undefined): Promise<string | undefined> {
    await this.activate();
    const job = this.jobs.get(name);
    return job && this.recorder?.objection(job, { tickMs, source: source ?? job.plan });
  }

  get known(): readonly KnownJob[] {
    return [...this.jobs.values()];
  }

  /** From here on runs are written down, and what is due is looked for. */
  open(recorder: Recorder, watch: Watch): void {
    this.recorder = recorder;
    this.watch = watch;
    recorder.schedules.onReconciled = (job) => this.setTimer(job);
    void this.look();
  }

  /** Looks at once for what is due. */
  async look(): Promise<void> {
    await this.inBackground(() => this.watch?.look());
  }

  /** After the last run has ended. */
  async close(): Promise<void> {
    await this.recorder?.flush(CLOSE_LIMIT_MS);
    await this.watch?.close();
  }

  /** What somebody asked for, when the caller is on the way to that run of a job. */
  orderOf(job: string): Order | undefined {
    const scope = currentRunScope();
    return scope?.job === job && scope.isRecorded ? scope.order : undefined;
  }

  /** Whether the lock server is away, and the records will say of all ticks since then what became of them. */
  tellsLater(job: string): boolean {
    return this.recorder?.isAway === true && this.jobs.has(job);
  }

  /** Aborts when the run around the caller is cancelled. */
  get cancelled(): AbortSignal | undefined {
    return currentRunScope()?.cancelling.signal;
  }

  /** How long this replica lets the others go first. */
  standBackMs(name: string): number {
    const { recorder } = this;
    const { place = 'any' } = this.jobs.get(name)?.policy ?? {};
    if (!recorder || place === 'any') return 0;
    if (place === 'least-busy') return Math.min(recorder.running.size, MOST_STEPS) * STEP_BACK_MS;
    // who ran it last comes last
    const latestFirst = [
      ...new Set(
        recorder.ledger
          .job(name)
          .seen.runs.map(({ replica }) => replica)
          .reverse(),
      ),
    ];
    const at = latestFirst.indexOf(recorder.replica);
    return at < 0 ? 0 : Math.min(latestFirst.length - at, MOST_STEPS) * STEP_BACK_MS;
  }

  /** A run of a tick that was claimed; says why when it must not be. */
  async runTick(
    name: string,
    call: Omit<RunCall, 'job'>,
    work: () => Promise<unknown>,
  ): Promise<{ readonly result: unknown; readonly isNoted?: boolean } | { readonly why: string }> {
    const job = this.jobs.get(name);
    if (!job && call.source?.isRegistered) return { why: 'the job was removed' };
    if (job && this.recorder) return this.recorder.run({ ...call, job }, work);
    return { result: await (job && this.reporter ? this.reporter.run(job, call.tickMs, work) : work()) };
  }

  /** Any other run of a schedule. */
  async account(
    call: ScheduledCall,
    work: () => Promise<unknown>,
    shards?: RunCall['shards'],
  ): Promise<unknown> {
    const job = this.methods.get(call.self)?.get(String(Reflect.get(call.guard, 'name')));
    if (!job || job.isOncePerTick) return work();
    const activating = this.activate();
    if (!this.jobs.has(job.name)) return work();
    if (this.start && !this.recorder && !this.reporter) await activating;
    const { recorder, reporter } = this;
    if (!recorder) return reporter && job.isRecorded ? reporter.run(job, this.tickOf(call), work) : work();
    const { paused } = recorder.ledger.job(job.name).seen;
    const skip = (why: string): undefined => this.runner.skip(call.site, job.name, why);
    if (!job.isRecorded) return paused ? skip(`${paused.by} has paused the job`) : work();
    const part = randomBytes(3).toString('hex');
    const run = await recorder.run({ job, tickMs: this.tickOf(call), part, ...(shards && { shards }) }, work);
    return 'why' in run ? skip(run.why) : run.result;
  }

  /** A guard inside of a run has left it out. */
  leftOut(site: string, why: string): void {
    const scope = currentRunScope();
    if (scope && this.jobs.get(scope.job)?.sites.has(site)) scope.leftOut = why;
  }

  private inBackground<T>(fn: () => T): T {
    return this.inStartupContext(() => outsideOfRuns(fn));
  }

  private async fire(name: string, tick: FiredTick): Promise<void> {
    const job = this.jobs.get(name);
    if (!job?.isStarted()) return;
    if (job.skipsWhileBusy && [...(this.recorder?.running.values() ?? [])].some((run) => run.job === job))
      return;
    this.fired.set(name, tick);
    try {
      await job.call();
    } catch (thrown) {
      const { error, stack } = describeError(thrown);
      this.logger.error(`The job ${name} failed: ${error}`, stack);
    } finally {
      if (this.fired.get(name) === tick) this.fired.delete(name);
    }
  }

  private tickOf({ schedule, site }: ScheduledCall): number {
    const nowMs = wallNowMs();
    if (schedule.kind !== 'cron') return nowMs;
    try {
      return this.times.latest(schedule, site, nowMs, LOOK_BACK_MS) ?? nowMs;
    } catch {
      // called by hand, where nothing is scheduled
      return nowMs;
    }
  }
}

function nameInUse(job: string): LockConfigurationError {
  return new LockConfigurationError(
    `The job ${quote(job)} cannot be registered, because a decorated method has that name; choose another name.`,
  );
}
