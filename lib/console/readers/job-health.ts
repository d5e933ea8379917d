/** Decides which conditions a job is in. Declared and stored jobs follow the same rules. */
import { DEFAULT_HOLD_LIMIT_MS } from '../../core/holders/report-formats.js';
import { intervalOf } from '../../jobs/definitions/job-plan.js';
import { keepsOverdueRuns, type JobState } from '../../jobs/records/state/job-state.js';
import { isPostponed, runId } from '../../jobs/records/state/run-id.js';
import { GRACE_MS } from '../../jobs/records/supervision/missed-ticks.js';
import { refusedTicksOf } from '../../jobs/rules/blocking-rule.js';
import { MAX_LATENESS_MS } from '../../jobs/rules/misfire-rule.js';
import type { CronTicks } from '../../jobs/schedule/cron-ticks.js';
import type { StoredJob } from '../../jobs/stored/stored-job.js';
import type { JobCondition, JobTotals, RunRow } from '../state.js';
import { runRowsOf, type Liveness } from './run-rows.js';

/** Worst first. */
export const JOB_CONDITIONS: readonly JobCondition[] = [
  'failed',
  'missed',
  'hung',
  'blocked',
  'unhandled',
  'overdue',
  'running',
  'paused',
  'stopped',
  'scheduled',
  'finished',
];

const FAILURES: ReadonlySet<string> = new Set(['failed', 'timed-out', 'died']);
const DAY_MS = 86_400_000;
/** A stored job or pending run that has been due for this long waits for something, such as a slot of its handler. */
const OVERDUE_MS = 60_000;
/** A lock that is briefly busy refuses fewer ticks in a row. */
const BLOCKED = { ticks: 3, minMs: 10_000 };
/**
 * A run without an `atMost` is hung once it has lasted `factor` times the job's longest success, and also either
 * `factor` periods or `usualMs`. Without a success to compare with, `unknownMs` replaces `usualMs`. Like a lock's
 * holder, it gets at least two minutes, because slow work cannot be told from hung work sooner.
 */
const HUNG = { factor: 3, minMs: DEFAULT_HOLD_LIMIT_MS, usualMs: 300_000, unknownMs: 3_600_000 };

/** The records of a job of either kind. */
export interface JobSource {
  readonly name: string;
  readonly state: JobState;
  readonly stored?: StoredJob;
}

/** The part of a job's records that its conditions depend on. It is kept for every job, so it is small. */
export interface JobFacts {
  readonly name: string;
  /** Set for a stored job. */
  readonly handler: string | undefined;
  readonly isPaused: boolean;
  readonly isFinished: boolean;
  /** Whether a tick that no instance starts is missed. */
  readonly isOncePerTick: boolean;
  readonly nextMs: number | undefined;
  /** The last run, if it failed and is unresolved. */
  readonly failure: RunRow | undefined;
  /** Unresolved, oldest first. */
  readonly missed: readonly RunRow[];
  readonly lastSuccessMs: number;
  readonly running: readonly {
    readonly replica: string;
    readonly beganMs: number;
    readonly isOverrun: boolean;
  }[];
  /** Infinite for a job with an `atMost`, whose instance marks a run that outlasts it. */
  readonly hungAfterMs: number;
  /** When the next tick of a stored job, or the first pending run of any, is due. */
  readonly dueMs: number;
  /** Set while a guard keeps refusing its ticks. */
  readonly blocked: { readonly ticks: number; readonly sinceMs: number; readonly error: string } | undefined;
}

export interface AssessedJob {
  readonly facts: JobFacts;
  /** Worst first. */
  readonly conditions: readonly JobCondition[];
  readonly hasInstance: boolean;
  readonly missed: readonly RunRow[];
  readonly runningCount: number;
  /** The start times of the hung runs, earliest first. */
  readonly hung: readonly number[];
}

export function factsOf({ name, state, stored }: JobSource, liveness: Liveness, times: CronTicks): JobFacts {
  const { plan, paused, runs, orders, nextMs } = state.data;
  const rows = runRowsOf(state, liveness);
  const successes = rows.filter(({ outcome }) => outcome === 'done');
  const running = runs.filter(({ outcome }) => outcome === undefined);
  const hasTimeLimit = (stored?.definition.policy ?? plan?.rules)?.atMostMs !== undefined;
  return {
    name,
    handler: stored?.definition.handler,
    isPaused: paused !== undefined,
    isFinished: stored?.expiresMs !== undefined,
    isOncePerTick: plan?.isOncePerTick === true,
    nextMs: stored ? stored.nextMs : nextMs,
    failure: failureOf(
      rows,
      runs.some(({ shards }) => shards),
    ),
    missed: rows.filter(
      (row) => row.outcome === 'missed' && row.resolvedBy === undefined && !isPostponed(row),
    ),
    lastSuccessMs: Math.max(0, ...successes.map(({ tickMs }) => tickMs)),
    running: running.map(({ replica, beganMs, isOverrun = false }) => ({ replica, beganMs, isOverrun })),
    hungAfterMs:
      running[0] && !hasTimeLimit
        ? hungAfterMs(successes, periodOf(state, running[0].beganMs, times))
        : Infinity,
    // a run may wait for its dependency for as long as that takes
    dueMs: Math.min(
      stored?.nextMs ?? Infinity,
      ...orders.filter(({ cause }) => cause !== 'after').map(({ dueMs }) => dueMs),
    ),
    blocked: blockedTicksOf(state),
  };
}

/** @param atMs the time at which the facts were last known to be current */
export function assess(facts: JobFacts, liveness: Liveness, atMs: number): AssessedJob {
  const { hasInstance, isStopped = false } = liveness;
  const { isPaused, isFinished, dueMs, lastSuccessMs } = facts;
  const running = facts.running.filter(({ replica }) => liveness.isLive(replica));
  const hung = running
    .filter(({ beganMs, isOverrun }) => isOverrun || atMs - beganMs > facts.hungAfterMs)
    .map(({ beganMs }) => beganMs);
  const missed = [
    // an old one that a success has followed is history
    ...facts.missed.filter(({ tickMs }) => tickMs > lastSuccessMs || tickMs > atMs - DAY_MS),
    ...unrecordedTickOf(facts, hasInstance, atMs),
  ];
  const isActive = !isPaused && !isFinished;
  const isIdle = isActive && hasInstance && running.length === 0;
  const holds: Record<JobCondition, boolean> = {
    failed: facts.failure !== undefined && !isPaused,
    missed: missed.length > 0,
    hung: hung.length > 0,
    blocked: isIdle && facts.blocked !== undefined,
    unhandled: isActive && !hasInstance && !liveness.isAfterLoss,
    overdue: isIdle && atMs - dueMs > OVERDUE_MS,
    running: running.length > 0,
    paused: isPaused,
    stopped: isStopped,
    scheduled: isActive && hasInstance && !isStopped,
    finished: isFinished,
  };
  const conditions = JOB_CONDITIONS.filter((condition) => holds[condition]);
  return { facts, conditions, hasInstance, missed, runningCount: running.length, hung };
}

/** A one-off job has no later tick, so it keeps its time and its retry through a pause. */
export function runsOnResume({ state: { data }, stored }: JobSource, nowMs: number): boolean {
  if (!stored || !data.paused || !keepsOverdueRuns(data.plan)) return false;
  return isDueNow(stored, nowMs) || data.orders.some(({ dueMs }) => dueMs <= nowMs);
}

/** Whether the time of a one-off job has passed, and its `misfire` lets it run late. */
export function isDueNow({ nextMs = Infinity, definition }: StoredJob, nowMs: number): boolean {
  return nextMs <= nowMs && (definition.policy.misfire !== 'skip' || nowMs - nextMs <= MAX_LATENESS_MS);
}

export function jobTotalsOf(
  jobs: readonly AssessedJob[],
): JobTotals & { readonly missedCount: number; readonly runningCount: number } {
  const conditions: Partial<Record<JobCondition, number>> = {};
  let [missedCount, runningCount] = [0, 0];
  for (const job of jobs) {
    for (const condition of job.conditions) conditions[condition] = (conditions[condition] ?? 0) + 1;
    for (const run of job.missed) missedCount += run.missedTicks ?? 1;
    runningCount += job.runningCount;
  }
  return { count: jobs.length, conditions, missedCount, runningCount };
}

/** The tick of a sharded job has one run per instance, and any of them may have failed. */
function failureOf(rows: readonly RunRow[], isSharded: boolean): RunRow | undefined {
  const last = rows.findLast(
    (row) => row.outcome !== 'running' && row.outcome !== 'skipped' && !isPostponed(row),
  );
  return rows
    .filter((row) => row === last || (isSharded && row.tickMs === last?.tickMs))
    .findLast(({ outcome, resolvedBy }) => FAILURES.has(outcome) && resolvedBy === undefined);
}

function blockedTicksOf(state: JobState): JobFacts['blocked'] {
  const refused = refusedTicksOf(state);
  const [first, last] = [refused[0], refused.at(-1)];
  if (!first || !last || refused.length < BLOCKED.ticks || last.tickMs - first.tickMs < BLOCKED.minMs)
    return undefined;
  return { ticks: refused.length, sinceMs: first.tickMs, error: last.error ?? '' };
}

function hungAfterMs(successes: readonly RunRow[], periodMs: number): number {
  const longestMs = Math.max(
    0,
    ...successes.map(({ startedMs, endedMs = startedMs }) => endedMs - startedMs),
  );
  const limitMs = Math.min(HUNG.factor * periodMs, successes.length > 0 ? HUNG.usualMs : HUNG.unknownMs);
  return Math.max(HUNG.minMs, HUNG.factor * longestMs, limitMs);
}

function periodOf({ data: { plan } }: JobState, afterMs: number, times: CronTicks): number {
  if (!plan) return Infinity;
  const tickAfter = times.ticksOf(plan);
  const firstMs = tickAfter(afterMs);
  const secondMs = firstMs === undefined ? undefined : tickAfter(firstMs);
  return intervalOf(plan) ?? (secondMs ?? Infinity) - (firstMs ?? 0);
}

/** An overdue tick that no instance has recorded as missed yet. */
function unrecordedTickOf(facts: JobFacts, hasInstance: boolean, atMs: number): RunRow[] {
  const { name: job, isOncePerTick, isPaused, nextMs: tickMs = Infinity } = facts;
  if (!isOncePerTick || isPaused || tickMs > atMs - GRACE_MS) return [];
  // the job may have been removed from the code
  if (!hasInstance && tickMs < atMs - DAY_MS) return [];
  const error = hasInstance ? 'No instance has started it yet.' : 'No live instance has this job.';
  const id = runId(job, tickMs);
  return [
    { id, job, tickMs, cause: 'cron', attempt: 1, replica: '', startedMs: tickMs, outcome: 'missed', error },
  ];
}
