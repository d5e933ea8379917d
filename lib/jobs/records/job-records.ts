/** Job history queries and admin actions. */
import { assertKnownKeys, readOptions } from '../../common/input/option-checks.js';
import { optionNames } from '../../common/input/option-names.js';
import type { ServerAccess } from '../../core/server/server-access.js';
import { LockConfigurationError, LockError, quote, show } from '../../common/errors/errors.js';
import { checkSchedule, type JobSchedule } from '../definitions/job-schedule.js';
import type { JobPlan } from '../definitions/job-plan.js';
import type { RunRequest } from '../definitions/run-request.js';
import type { JobEntry } from './state/job-entry.js';
import type { StoredRun } from './state/job-data.js';
import { DOUBLE_CLICK_MS, keepsOverdueRuns, MIN_KEEP_MS, type JobState } from './state/job-state.js';
import { firstAttemptId, isPostponed, nextAttempt, runId } from './state/run-id.js';
import { PAUSED } from './state/run-reasons.js';
import { droppedFailures, postFailure, retriedFailuresOf } from './dropped-retries.js';
import { postponedTicksOf, resumeWithCatchUp } from './postponed-ticks.js';
import { timerLabel } from './membership.js';
import { JobLogClient } from './job-log-client.js';
import type { JobHandle, StoredJobFinder } from './job-handle.js';
import { infoOf, recordOf, type JobInfo, type JobRecord, type JobRunDetails } from './job-views.js';
import { CronTicks } from '../schedule/cron-ticks.js';

/** Identifies the user behind an admin action in the job records. */
export interface JobActor {
  /** 1 to 100 characters. Default: the `identity` of this instance. */
  readonly by?: string;
}

/** Options of `JobService.runs`. */
export interface JobRunsOptions {
  /** 1 to 100; default 20. */
  readonly limit?: number;
}

/** The jobs of this process, which may not be stored yet. */
export interface LocalJobs {
  planOf(job: string): JobPlan | undefined;
  /** The names of the jobs whose timer has this name. */
  withTimer(timerName: string): readonly string[];
}

const NO_JOBS: LocalJobs = { planOf: () => undefined, withTimer: () => [] };
const ACTOR = optionNames<JobActor>({ by: true });
const RUNS = optionNames<JobRunsOptions>({ limit: true });
const SCHEDULE = optionNames<JobSchedule>({ cron: true, timeZone: true });
const MAX_RUNS = 100;
const MAX_ACTOR_LENGTH = 100;

/**
 * Serves `JobService`, the CLI and the console. It only uses the job logs, so it works in a process without the job.
 */
export class JobRecords {
  constructor(
    private readonly access: ServerAccess,
    private readonly logs = new JobLogClient(access),
    private readonly local = NO_JOBS,
    private readonly findStored: StoredJobFinder = async () => undefined,
    private readonly times = new CronTicks(() => []),
  ) {}

  async list(): Promise<readonly JobInfo[]> {
    await this.logs.readAll();
    const { nowMs, replicas, states } = this.logs;
    return states.flatMap((state) => infoOf(state, replicas, nowMs)).sort((a, b) => (a.job < b.job ? -1 : 1));
  }

  async runs(job: string, options: JobRunsOptions = {}): Promise<readonly JobRecord[]> {
    options = readOptions('option of runs', options, RUNS);
    const { limit = 20 } = options;
    if (!Number.isInteger(limit) || limit < 1 || limit > MAX_RUNS)
      throw new LockConfigurationError(`limit is ${show(limit)}; expected an integer from 1 to ${MAX_RUNS}.`);
    const { name, state } = await this.open(job);
    const { nowMs, replicas } = this.logs;
    const records = state.data.runs.map((run) => recordOf(name, run, replicas, nowMs));
    return records.reverse().slice(0, limit);
  }

  /** @returns undefined if the run has not started or is no longer kept */
  async run(id: string): Promise<JobRunDetails | undefined> {
    const job = jobOfRun(id);
    const handle = await this.open(job);
    const run = handle.state.run(id);
    if (!run) return undefined;
    const { lines = [], stack } = (await handle.readOutput()).of(id) ?? {};
    return {
      ...recordOf(job, run, this.logs.replicas, this.logs.nowMs),
      ...(stack !== undefined && { stack }),
      log: lines.map(([, atMs, message]) => ({ at: new Date(atMs), message })),
      droppedLines: (lines.at(-1)?.[0] ?? -1) + 1 - lines.length,
    };
  }

  /** Requests the next attempt of a run's tick. Concurrent requests compute the same id, so they are merged. */
  async rerun(id: string, actor: JobActor = {}): Promise<string> {
    const by = this.actorOf(actor);
    const job = jobOfRun(id);
    const handle = await this.open(job);
    const { runs, orders } = handle.state.data;
    const isAttempt = (other = ''): boolean => firstAttemptId(other) === firstAttemptId(id);
    const refusal = (why: string, code = 'JOB_RERUN_REFUSED'): LockError =>
      new LockError(`${quote(id)} cannot be rerun: ${why}.`, { code });
    const attempts = runs.filter((run) => isAttempt(run.id)).sort((a, b) => a.attempt - b.attempt);
    const last = attempts.at(-1);
    if (!last) throw refusal('it is not recorded; use an id from JobService.runs', 'JOB_RUN_NOT_FOUND');
    if (isPostponed(last))
      throw refusal('it only reports a missing handler, and its tick runs as soon as an instance has one');
    // the record of a wholly missed tick has no shards
    if (runs.some(({ shards }) => shards))
      throw refusal('its shards are spread over instances; trigger the job to run them all');
    const open = orders.find((order) => isAttempt(order.id)) ?? attempts.find((run) => !run.outcome);
    if (open?.rerunMs !== undefined) return open.id;
    if (open) throw refusal(`attempt ${open.attempt} is pending or running; wait for it, or cancel it`);
    if (attempts.some(({ outcome, resolvedBy }) => outcome === 'done' || isAttempt(resolvedBy)))
      throw refusal('its tick has already succeeded; trigger the job for an extra run');
    if (!handle.hasInstance) refuseOrphan(job);
    const rerunMs = last.rerunMs ?? last.tickMs;
    const isMerged = (ms: number): boolean =>
      runs.some((run) => run.cause === 'manual' && Math.abs(run.tickMs - ms) < DOUBLE_CLICK_MS);
    let tickMs = rerunMs;
    while (isMerged(tickMs)) tickMs += DOUBLE_CLICK_MS;
    const order = { ...nextAttempt(last), cause: 'manual', tickMs, rerunMs, by } as const;
    const state = await handle.add({ type: 'order', order });
    if (state.order(order.id) ?? state.run(order.id)) return order.id;
    throw refusal('another manual run of the job is about to start; try again when it has');
  }

  /** Stores an override, which the job's instances copy into its plan. */
  async reschedule(name: string, schedule: JobSchedule | null, actor: JobActor = {}): Promise<void> {
    const by = this.actorOf(actor);
    const { name: job, state, stored } = await this.open(name);
    const { plan = this.local.planOf(job) } = state.data;
    this.checkReschedule(job, schedule, stored !== undefined);
    if (stored) return stored.reschedule(schedule, by);
    if (schedule === null) return this.logs.addControl(job, { type: 'reschedule' });
    if (!plan?.isOncePerTick)
      throw new LockConfigurationError(
        `${job} cannot be rescheduled, because it does not run once per tick; add @OncePerTick to it.`,
      );
    const current = this.logs.control(job).override ?? plan;
    const { cron: pattern, timeZone = current.timeZone } = schedule;
    const { systemZone } = current;
    const zone = timeZone === undefined ? systemZone !== undefined && { systemZone } : { timeZone };
    await this.logs.addControl(job, { type: 'reschedule', override: { pattern, ...zone, by } });
  }

  /** @throws LockConfigurationError if the schedule is invalid */
  checkReschedule(job: string, schedule: JobSchedule | null, isStored: boolean): void {
    if (schedule === null) return;
    checkSchedule(job, schedule);
    assertKnownKeys('option of reschedule', schedule, SCHEDULE);
    this.times.validate(job, schedule, isStored);
  }

  /**
   * Deletes a job with its history. A job that a live instance declares with decorators is refused.
   *
   * @param local the job's plan in this process before it was unregistered
   */
  async remove(job: string, actor: JobActor = {}, local?: JobPlan): Promise<void> {
    const by = this.actorOf(actor);
    // a timer's name is not resolved, because a job that has one cannot be removed
    const handle = local ? undefined : ((await this.find(job)) ?? refuseUnknown(job));
    if (handle?.stored) return handle.stored.remove();
    const { plan = local } = (handle?.state ?? (await this.logs.read(job))).data;
    if (!plan?.isRegistered && this.hasReplica(job))
      throw new LockError(
        `The job ${quote(job)} cannot be removed, because a live instance declares it; pause it, or remove it from the code first.`,
        { code: 'JOB_IN_USE' },
      );
    await this.logs.addControl(job, { type: 'remove', by });
    await this.reportDropped(job, droppedFailures(retriedFailuresOf(this.logs.job(job)), undefined));
    await this.logs.clear(job);
    this.logs.forget(job);
  }

  /**
   * @param onOrphan called if no live instance has the job; the run is queued unless it throws
   * @param tickMs the time of the request, if that was earlier
   * @returns the id of the run, or of one that was requested a moment ago
   */
  async trigger(
    name: string,
    actor: JobActor = {},
    onOrphan: (job: string) => void = refuseOrphan,
    tickMs?: number,
  ): Promise<string> {
    const by = this.actorOf(actor);
    const handle = await this.open(name);
    const job = handle.name;
    if (!handle.hasInstance) onOrphan(job);
    const order = tickMs === undefined ? this.manualOrderNow(job, by) : manualOrder(job, tickMs, by);
    const state = await handle.add({ type: 'order', order });
    const { orders, runs } = state.data;
    return [...runs, ...orders].findLast(({ cause }) => cause === 'manual')?.id ?? order.id;
  }

  manualOrderNow(job: string, by: string): RunRequest {
    return manualOrder(job, Math.round(this.logs.nowMs), by);
  }

  async pause(job: string, actor: JobActor = {}): Promise<void> {
    const by = this.actorOf(actor);
    await (await this.open(job)).add({ type: 'pause', by });
  }

  async resume(job: string, actor: JobActor = {}): Promise<void> {
    const by = this.actorOf(actor);
    const handle = await this.open(job);
    const readMs = this.logs.nowMs;
    const postponed = postponedTicksOf(handle.state);
    for (const entry of dropsBeforeResume(handle.state, readMs)) await handle.add(entry);
    await resumeWithCatchUp(handle, postponed, by, () => this.logs.nowMs - readMs < MIN_KEEP_MS / 2);
  }

  /** @returns false if the run has ended */
  async cancel(id: string, actor: JobActor = {}): Promise<boolean> {
    const by = this.actorOf(actor);
    const job = jobOfRun(id);
    const handle = await this.open(job);
    const { state } = handle;
    const isOpen = state.order(id) !== undefined || state.run(id)?.outcome === undefined;
    if (!isOpen || (!state.run(id) && !state.order(id))) return false;
    await handle.add({ type: 'cancel', id, by });
    return true;
  }

  /**
   * Finds a job by its own name, or else by the name that its timer has on a live instance.
   *
   * @throws LockError if the job is unknown, or several have a timer of that name
   */
  async open(name: string): Promise<JobHandle> {
    const handle = await this.find(name);
    if (handle) return handle;
    const { replicas, nowMs } = this.logs;
    const live = replicas.all.filter(({ replica }) => replicas.isLive(replica, nowMs));
    const announced = live.flatMap(({ replica }) => replicas.labelsOf(replica, timerLabel(name)));
    const jobs = [...new Set([...this.local.withTimer(name), ...announced])].sort();
    if (jobs.length > 1)
      throw new LockError(
        `Several jobs have a timer named ${quote(name)}; use one of ${jobs.map((job) => quote(job)).join(', ')}.`,
        { code: 'JOB_NOT_FOUND' },
      );
    return (jobs[0] === undefined ? undefined : await this.find(jobs[0])) ?? refuseUnknown(name);
  }

  /** A job that a live instance has takes precedence over a stored one of the same name. */
  private async find(job: string): Promise<JobHandle | undefined> {
    if (typeof job !== 'string' || job === '')
      throw new LockConfigurationError(
        `The job name is ${show(job)}; expected a string such as 'Reports.nightly'.`,
      );
    const { logs } = this;
    const state = await logs.read(job);
    const hasInstance = this.hasReplica(job);
    const stored = logs.changes.hasStoredJobs && !hasInstance ? await this.findStored(job) : undefined;
    if (stored) return stored;
    if (!(state.data.plan ?? this.local.planOf(job))) return undefined;
    const add = async (entry: JobEntry): Promise<JobState> => {
      const retried = retriedFailuresOf(logs.job(job));
      const after = await logs.add(job, entry);
      await this.reportDropped(job, droppedFailures(retried, after));
      return after;
    };
    return { name: job, state, hasInstance, add, readOutput: () => logs.readOutput(job) };
  }

  private async reportDropped(job: string, runs: readonly StoredRun[]): Promise<void> {
    if (runs.length === 0) return;
    // a report without its stack trace is better than none
    const output = await this.logs.readOutput(job).catch(() => undefined);
    for (const run of runs) await postFailure(this.logs, { job, run, stack: output?.of(run.id)?.stack });
  }

  private hasReplica(job: string): boolean {
    return (
      this.local.planOf(job) !== undefined || this.logs.replicas.withJob(job, this.logs.nowMs).length > 0
    );
  }

  /** @throws LockConfigurationError if it is invalid */
  actorOf(actor: JobActor): string {
    assertKnownKeys('option', actor, ACTOR);
    const { by = this.access.settings.identity } = actor;
    if (typeof by === 'string' && by.length > 0 && by.length <= MAX_ACTOR_LENGTH) return by;
    throw new LockConfigurationError(
      `by is ${show(by)}; expected a name of 1 to ${MAX_ACTOR_LENGTH} characters.`,
    );
  }
}

export function manualOrder(job: string, tickMs: number, by: string): RunRequest {
  return { id: runId(job, tickMs, 1, 'manual'), tickMs, cause: 'manual', attempt: 1, by };
}

/** Drops the overdue runs, because resuming would discard them without a record. A catch-up is only postponed. */
export function dropsBeforeResume({ data: { plan, paused, orders } }: JobState, nowMs: number): JobEntry[] {
  const overdue =
    paused && !keepsOverdueRuns(plan)
      ? orders.filter(({ cause, dueMs }) => cause !== 'manual' && cause !== 'misfire' && dueMs <= nowMs)
      : [];
  return overdue.map(({ id }): JobEntry => ({
    type: 'drop',
    id,
    why: PAUSED.error,
    reason: PAUSED.reason,
    replica: '',
  }));
}

/** @throws LockConfigurationError if it is not a run id */
export function jobOfRun(id: string): string {
  const job = typeof id === 'string' ? /^(.+)@\d{4,6}-\d\d-\d\dT/s.exec(id)?.[1] : undefined;
  if (job !== undefined) return job;
  throw new LockConfigurationError(
    `${show(id)} is not a run id; use an id from JobService.runs, such as 'Reports.nightly@2026-12-20T03:00:00Z'.`,
  );
}

function refuseUnknown(job: string): never {
  throw new LockError(
    `No instance has registered the job ${quote(job)}; use a name from JobService.list. If the lock server has lost data, a running instance registers its jobs again, at the latest at their next tick.`,
    { code: 'JOB_NOT_FOUND' },
  );
}

function refuseOrphan(job: string): never {
  throw new LockError(
    `No live instance has the job ${quote(job)}, so no run was requested; start an instance that has it.`,
    { code: 'JOB_NO_REPLICA' },
  );
}
