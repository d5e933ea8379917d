/**
 * Checks the guarantees of docs/reference/stored-jobs.md for one-off jobs and slots: a job runs for its latest time and
 * data or is reported, it never runs for a replaced time, and a job that hangs leaves a slot to the others.
 * Each failed attempt is followed by another attempt or by one report, also if the job is replaced or removed.
 */
import type { JobRecord } from 'nestjs-interlock';
import { timeOf } from '../calendar.js';
import type { Execution, Observations } from '../observations.js';
import { hasOverrun, overrunViolationsOf } from '../overruns.js';
import type { JobOptions } from '../plan.js';
import type { Span } from '../timeline.js';

export const CONCURRENCY = 4;

/** One call of `schedule` that changed the job. It is in force until the next one, or a removal. */
export interface Version extends Span {
  readonly atMs: number;
  /** Unique to the version. */
  readonly data: number;
}

export interface OneOffJob {
  readonly name: string;
  readonly options: JobOptions;
  readonly versions: Version[];
  readonly pauses: Span[];
  readonly removals: number[];
}

export function* oneOffViolationsOf(job: OneOffJob, seen: Observations): Generator<string> {
  const runs = seen.executions.filter((run) => run.job === job.name);
  const alerts = seen.alerts.filter((alert) => alert.job === job.name);
  for (const version of job.versions) {
    const own = runs.filter(({ data }) => data === version.data);
    const problems = [
      ...own.flatMap((run) => [
        ...checkRun(job, version, run, runs, seen),
        ...overrunViolationsOf(run, seen),
        ...checkFailure(job, run, seen),
      ]),
      ...checkOutcome(version, own, alerts, seen),
    ];
    for (const problem of problems)
      yield `${job.name}@${timeOf(version.atMs)} data ${version.data} ${problem}`;
  }
}

export function* slotViolationsOf({ executions }: Observations): Generator<string> {
  for (const { job, instance, fromMs } of executions) {
    const isBeside = (other: Execution): boolean =>
      other.job === job && other.instance === instance && other.fromMs <= fromMs && fromMs < other.toMs;
    if (executions.filter(isBeside).length >= CONCURRENCY)
      yield `${job} at ${timeOf(fromMs)} occupied every slot`;
  }
}

/** @param instance one that has been able to reach the server for long enough to resend its writes */
export function* phantomViolationsOf(
  records: readonly JobRecord[],
  instance: string,
  { executions }: Observations,
): Generator<string> {
  for (const { id, job, tick, outcome, replica } of records) {
    const hasCode = executions.some((run) => run.id === id && run.ending === 'running');
    if (outcome === 'running' && replica.startsWith(`${instance}~`) && !hasCode)
      yield `${job}@${timeOf(tick.getTime())} was recorded as running without code`;
  }
}

function* checkRun(
  { options, pauses, removals }: OneOffJob,
  version: Version,
  run: Execution,
  runs: readonly Execution[],
  seen: Observations,
): Generator<string> {
  const { fromMs } = run;
  if (fromMs < version.atMs || run.tick.getTime() !== version.atMs) yield 'ran for a replaced time';
  if (fromMs > version.toMs) yield 'ran after it was replaced or removed';
  if (pauses.some((pause) => pause.fromMs < fromMs && fromMs < pause.toMs)) yield 'started during a pause';
  const isInTheWay = (other: Execution): boolean =>
    other.toMs > fromMs &&
    !seen.wasCutOff(other) &&
    !removals.some((atMs) => other.fromMs <= atMs && atMs <= fromMs);
  if (options.overlap !== 'allow' && runs.slice(0, runs.indexOf(run)).some(isInTheWay))
    yield 'overlapped an earlier run';
}

function* checkFailure({ removals }: OneOffJob, run: Execution, seen: Observations): Generator<string> {
  if (run.ending === 'returned' || seen.wasCutOff(run) || seen.mayHaveLostCrash(run, removals)) return;
  // a job that is created again reuses the ids of its runs
  const removedMs = removals.find((atMs) => atMs >= run.fromMs) ?? Infinity;
  const starts = seen.alerts.map((alert) => ({ ...alert, fromMs: alert.startedAt.getTime() }));
  const isSameTick = ({ id, fromMs }: Pick<Execution, 'id' | 'fromMs'>): boolean =>
    id.split('#')[0] === run.id.split('#')[0] && run.fromMs - 1 <= fromMs && fromMs <= removedMs;
  const reports = starts.filter((one) => isSameTick(one) && one.attempt === run.attempt).length;
  const isRetried = [...seen.executions, ...starts].some(
    (one) => isSameTick(one) && one.attempt > run.attempt,
  );
  const subject = `${run.ending} in attempt ${run.attempt} and was`;
  if (reports > 1) yield `${subject} reported twice`;
  if (reports === 0 && !isRetried) yield `${subject} neither retried nor reported`;
  if (reports > 0 && isRetried && !hasOverrun(run)) yield `${subject} both retried and reported`;
}

function* checkOutcome(
  version: Version,
  runs: readonly Execution[],
  alerts: readonly JobRecord[],
  seen: Observations,
): Generator<string> {
  const successes = runs.filter(({ ending }) => ending === 'returned');
  if (successes.filter((run) => !seen.wasCutOff(run)).length > 1) yield 'succeeded twice';
  // a report of a missing handler promises a run
  const isReport = ({ tick, startedAt, reason }: JobRecord): boolean =>
    tick.getTime() === version.atMs && startedAt.getTime() >= version.fromMs && reason !== 'no-handler';
  if (version.toMs === Infinity && successes.length === 0 && !alerts.some(isReport)) yield 'was lost';
}
