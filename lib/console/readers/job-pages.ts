/** Serves the console's job list and the page of one job. */
import { createHash } from 'node:crypto';
import type { Clock } from '../../common/time/clock.js';
import { LockConfigurationError } from '../../common/errors/errors.js';
import { rulesOf } from '../../jobs/definitions/job-definition.js';
import { cronOptionsOf, keepsHistory, type PlanSchedule } from '../../jobs/definitions/job-plan.js';
import { storedDefinitionOf, type ScheduleOptions } from '../../jobs/stored/schedule-options.js';
import { StoredJob } from '../../jobs/stored/stored-job.js';
import { abridgeError, ellipsize, ellipsizeBytes, errorSummary } from '../display-values.js';
import { HttpError } from '../http/request-errors.js';
import type {
  JobCondition,
  JobDetails,
  JobList,
  JobListRow,
  JobPayload,
  JobRow,
  RerunList,
  RunPoint,
  RunRow,
  ScheduleFields,
  TickPreview,
} from '../state.js';
import { isDueNow, JOB_CONDITIONS, runsOnResume, type AssessedJob, type JobSource } from './job-health.js';
import { MAX_PENDING, type JobReader } from './job-reader.js';
import { versionOf } from './job-version.js';
import { bytesOf, fitted, pageOf, searched, type ListQuery } from './list-page.js';
import { ReadCache } from './read-cache.js';
import { ReadLimiter } from './read-limiter.js';
import { hasManualOrder, lastRunMsOf, pendingRowsOf, runRowsOf } from './run-rows.js';

const NEXT_TICKS = 5;
const LIST_POINTS = 20;
const DETAIL_POINTS = 40;
const ERROR_BYTES = 160;
const RESULT_BYTES = 200;
const MAX_RERUNS = 10_000;
const DETAILS_BYTES = 11_000;
/** Jobs that start and end all the time would otherwise jump through the list. */
const UNRANKED: ReadonlySet<JobCondition> = new Set(['running', 'paused']);

type JobQuery = ListQuery<JobCondition>;

/** Selects jobs from the poller's data, and reads the selected stored ones from the server. */
export class JobPages {
  private readonly lists: ReadCache<JobList>;
  private readonly sources: ReadCache<JobSource | undefined>;
  private readonly limiter: ReadLimiter;

  /** @param isStale whether the lock server cannot be read */
  constructor(
    private readonly jobs: JobReader,
    clock: Clock,
    private readonly isStale: () => boolean,
  ) {
    this.lists = new ReadCache(clock);
    this.sources = new ReadCache(clock);
    this.limiter = new ReadLimiter(clock);
  }

  /** Clears the caches after an admin action. */
  invalidate(): void {
    this.lists.clear();
    this.sources.clear();
  }

  list(query: JobQuery, canWrite: boolean): Promise<JobList> {
    return this.lists.get([query, canWrite], () => this.readList(query, canWrite));
  }

  reruns(query: JobQuery): Promise<RerunList> {
    return this.limiter.run(async () => {
      const runs = rerunsOf(this.matching(query), query);
      return { runs: runs.slice(0, MAX_RERUNS), count: runs.length };
    });
  }

  /** @throws HttpError if the job is unknown */
  async details(name: string, outcome: string, offset: number, canWrite: boolean): Promise<JobDetails> {
    const { jobs } = this;
    const source = await this.require(name);
    const { state, stored } = source;
    const assessed = jobs.assessOne(source);
    const rows = runRowsOf(state, jobs.livenessOf(source));
    const { schedule } = jobs.scheduleOf(source);
    const override = this.overrideOf(source);
    const rules = stored ? rulesOf(stored.definition.policy, stored.overlap) : state.data.plan?.rules;
    const { timeZone: _, ...row } = this.rowOf(source, assessed, rows, canWrite);
    const { timeZone: zone } = cronOptionsOf(schedule) ?? {};
    const problem = problemOf(assessed);
    const stalled = stalledRunOf(assessed, rows);
    const isHalted = assessed.facts.isPaused || assessed.conditions.includes('stopped');
    const data = canWrite ? stored?.definition.data : undefined;
    const outcomes: Record<string, number> = {};
    for (const run of rows) outcomes[run.outcome] = (outcomes[run.outcome] ?? 0) + 1;
    const details = {
      ...row,
      ...scheduleRowOf(schedule),
      ...(typeof zone === 'string' && { zone }),
      nextTicks: isHalted ? [] : this.ticksOf(schedule, jobs.logs.nowMs),
      ...(override && { override }),
      ...(rules && { rules }),
      instances: jobs.instancesOf(source).length,
      canReschedule: stored !== undefined || assessed.facts.isOncePerTick,
      canDelete: stored !== undefined || !assessed.hasInstance,
      ...(data !== undefined && { payloadVersion: createHash('sha256').update(data).digest('base64url') }),
      ...(problem && { problem }),
      ...(stalled && { stalled }),
      pending: pendingRowsOf(state).slice(0, MAX_PENDING),
      history: rows.slice(-DETAIL_POINTS).map((run) => [...this.pointOf(run), run.startedMs] as const),
      outcomes,
    };
    const matches = rows.filter((run) => outcome === '' || run.outcome === outcome).reverse();
    const withResult = (run: RunRow): RunRow => {
      const result = canWrite ? state.run(run.id)?.result : undefined;
      return result === undefined
        ? run
        : { ...run, result: ellipsizeBytes(JSON.stringify(result), RESULT_BYTES) };
    };
    return {
      ...details,
      runs: fitted(pageOf(matches, offset), withResult, DETAILS_BYTES - bytesOf(details)),
    };
  }

  /** All recorded runs, newest first; none for an unknown job. */
  async runs(name: string): Promise<readonly RunRow[]> {
    const source = this.jobs.declared.get(name) ?? (await this.find(name));
    return source ? runRowsOf(source.state, this.jobs.livenessOf(source)).reverse() : [];
  }

  /** @throws HttpError if the job is unknown */
  async payload(name: string): Promise<JobPayload> {
    const data = (await this.require(name)).stored?.definition.data;
    return data === undefined ? {} : { data };
  }

  /**
   * Validates a schedule as `JobService.schedule` does, and returns the ticks that it would give a job.
   *
   * @param name the job to edit; empty for a new one
   */
  preview(fields: ScheduleFields, name: string): Promise<TickPreview> {
    return this.limiter.run(async () => {
      const { jobs } = this;
      try {
        const options = { ...fields, handler: 'preview' } as ScheduleOptions;
        const definition = storedDefinitionOf('this job', options, jobs.times);
        const { schedule } = definition;
        const { pattern } = schedule;
        const source = await jobs.read(name);
        const nowMs = Math.floor(jobs.logs.nowMs);
        if (source && !source.stored)
          return { pattern, ticks: this.ticksOf({ ...schedule, isOncePerTick: true }, nowMs) };
        // a copy of the job's row, which is never written
        const job = source?.stored ?? new StoredJob('preview', definition, jobs.times);
        job.override({ ...schedule, by: 'preview' }, nowMs);
        const ticks = this.ticksOf(job.plan, nowMs);
        return { pattern, ticks, ...(ticks.length === 0 && { past: pastTimeOf(job, nowMs) }) };
      } catch (error) {
        if (error instanceof LockConfigurationError)
          return { ticks: [], problem: abridgeError(error.message) };
        throw error;
      }
    });
  }

  private async readList(query: JobQuery, canWrite: boolean): Promise<JobList> {
    const { jobs } = this;
    const matches = this.matching(query);
    const page = pageOf(matches, query.offset);
    const storedNames = page.rows.flatMap(({ facts }) => (facts.handler === undefined ? [] : facts.name));
    const stored = await jobs.stored.read(storedNames);
    const { declared } = jobs;
    const list = fitted(page, ({ facts }) => {
      const source = (facts.handler === undefined ? declared : stored).get(facts.name);
      if (!source) return undefined;
      const runs = runRowsOf(source.state, jobs.livenessOf(source));
      return this.rowOf(source, jobs.assessOne(source), runs, canWrite);
    });
    const rerunCount = rerunsOf(matches, query).length;
    return { ...list, ...(rerunCount > 0 && { rerunCount }) };
  }

  private async find(name: string): Promise<JobSource | undefined> {
    const known = this.isStale() ? this.jobs.declared.get(name) : undefined;
    return known ?? this.sources.get(name, () => this.jobs.read(name));
  }

  private async require(name: string): Promise<JobSource> {
    const source = await this.find(name);
    if (source) return source;
    throw new HttpError(404, 'This job does not exist, or has been deleted.');
  }

  private rowOf(
    source: JobSource,
    assessed: AssessedJob,
    runs: readonly RunRow[],
    canWrite: boolean,
  ): JobListRow {
    const { name, state } = source;
    const { plan = { pattern: '' }, paused, orders } = state.data;
    const { facts, conditions, hasInstance, runningCount } = assessed;
    const { handler, nextMs } = facts;
    const problem = problemOf(assessed);
    const lastRunMs = lastRunMsOf(runs);
    const activity = orders.length > 0 ? 'pending' : runningCount > 0 ? 'running' : undefined;
    return {
      job: name,
      ...scheduleRowOf(plan),
      ...(handler !== undefined && { handler }),
      ...(nextMs !== undefined && { nextMs }),
      ...(paused && { pausedBy: ellipsize(paused.by), pausedMs: Math.round(paused.atMs) }),
      conditions,
      history: runs.slice(-LIST_POINTS).map((run) => this.pointOf(run)),
      ...(!keepsHistory(plan) && { isUnrecorded: true as const }),
      ...(lastRunMs !== undefined && { lastRunMs }),
      ...(problem?.error !== undefined && { error: errorSummary(problem.error, ERROR_BYTES) }),
      ...(problem?.canRerun && { rerun: problem.lastAttempt ?? problem.id }),
      canTrigger: hasInstance && !hasManualOrder(state.data),
      ...(activity && { activity }),
      ...(runsOnResume(source, this.jobs.logs.nowMs) && { runsOnResume: true as const }),
      ...(canWrite && { version: versionOf(source, this.jobs.scheduleOf(source)) }),
    };
  }

  private overrideOf(source: JobSource): JobDetails['override'] {
    const { by } = this.jobs.scheduleOf(source);
    const { plan } = source.state.data;
    if (by === undefined || !plan) return undefined;
    // earlier plans keep the name of the user who overrode them
    const original =
      source.stored?.definition.schedule ??
      [...(plan.previous ?? []), plan].findLast((one) => !('rescheduledBy' in one));
    return { by: ellipsize(by), ...(original && { original: scheduleRowOf(original) }) };
  }

  private matching({ search, condition }: JobQuery): AssessedJob[] {
    const all = this.jobs.assess().filter(({ conditions }) => !condition || conditions.includes(condition));
    return searched(all, search, ({ facts }) => facts.name, rankOf);
  }

  private ticksOf(schedule: PlanSchedule, afterMs: number): number[] {
    const tickAfter = this.jobs.times.ticksOf(schedule);
    const ticks: number[] = [];
    for (let ms = tickAfter(afterMs); ms !== undefined && ticks.length < NEXT_TICKS; ms = tickAfter(ms))
      ticks.push(ms);
    return ticks;
  }

  private pointOf({ outcome, startedMs, endedMs = this.jobs.logs.nowMs }: RunRow): RunPoint {
    return [outcome, Math.max(0, Math.round(endedMs - startedMs))];
  }
}

function pastTimeOf(job: StoredJob, nowMs: number): NonNullable<TickPreview['past']> {
  if (job.nextMs === undefined) return 'used';
  if (!isDueNow(job, nowMs)) return 'missed';
  return job.state === 'paused' ? 'paused' : 'due';
}

function rankOf({ conditions }: AssessedJob): number {
  return JOB_CONDITIONS.indexOf(conditions.find((condition) => !UNRANKED.has(condition)) ?? 'scheduled');
}

function problemOf({ facts, missed }: AssessedJob): RunRow | undefined {
  return facts.failure ?? missed.at(-1);
}

/** It may be pages away in the list of runs, behind the ticks that were skipped because of it. */
function stalledRunOf(
  { conditions, hung: [beganMs] }: AssessedJob,
  runs: readonly RunRow[],
): RunRow | undefined {
  if (conditions.includes('blocked')) return runs.at(-1);
  return runs.find(
    ({ outcome, startedMs }) => outcome === 'running' && startedMs === Math.trunc(beganMs ?? NaN),
  );
}

/** One run per job, because a job accepts one manual request at a time. */
function rerunsOf(jobs: readonly AssessedJob[], { condition }: JobQuery): string[] {
  return jobs.flatMap((job) => {
    const run = condition === 'missed' ? job.missed.at(-1) : problemOf(job);
    return run?.canRerun && job.hasInstance && !job.facts.isPaused ? (run.lastAttempt ?? run.id) : [];
  });
}

function scheduleRowOf({ pattern, timeZone }: PlanSchedule): Pick<JobRow, 'pattern' | 'timeZone'> {
  return { pattern: ellipsize(pattern), ...(timeZone !== undefined && { timeZone: ellipsize(timeZone) }) };
}
