/** Converts the history of a job to console rows. */
import { pendingOf } from '../../jobs/records/job-views.js';
import type { StoredRun } from '../../jobs/records/state/job-data.js';
import type { JobState } from '../../jobs/records/state/job-state.js';
import { firstAttemptId, isPostponed, replicaName } from '../../jobs/records/state/run-id.js';
import { missedTickCount } from '../../jobs/records/state/run-reasons.js';
import { abridgeError, ellipsize } from '../display-values.js';
import type { PendingRunRow, RunRow } from '../state.js';

/** The instances, as far as one job is concerned. */
export interface Liveness {
  /** Whether a live instance can run the job. */
  readonly hasInstance: boolean;
  /** Whether all of those have stopped its timer. */
  readonly isStopped?: boolean;
  /** Whether the server has just lost its data, so that an instance may be live without a heartbeat on record. */
  readonly isAfterLoss?: boolean;
  isLive(replica: string): boolean;
}

/** Oldest first. `canRerun` mirrors the refusals of `JobRecords.rerun`. */
export function runRowsOf({ data }: JobState, liveness: Liveness): RunRow[] {
  const { plan, runs, orders } = data;
  const open = [...orders, ...runs.filter(({ outcome }) => outcome === undefined)];
  const openByTick = new Map(open.map(({ id }) => [firstAttemptId(id), id]));
  const succeeded = new Set(
    runs.filter(({ outcome }) => outcome === 'done').map(({ id }) => firstAttemptId(id)),
  );
  const lastByTick = new Map(
    runs.toSorted((a, b) => a.attempt - b.attempt).map(({ id }) => [firstAttemptId(id), id]),
  );
  const acceptsRerun = liveness.hasInstance && !hasManualOrder(data);
  const isSharded = runs.some(({ shards }) => shards);
  return runs.map((run): RunRow => {
    const row = runRowOf(plan?.job ?? '', run, liveness);
    if (run.outcome === undefined || run.outcome === 'done' || run.resolvedBy !== undefined) return row;
    const tick = firstAttemptId(run.id);
    const nextAttempt = openByTick.get(tick);
    if (nextAttempt !== undefined) return { ...row, nextAttempt };
    if (isSharded) return { ...row, isSharded };
    if (!acceptsRerun || succeeded.has(tick) || isPostponed(run)) return row;
    const lastAttempt = lastByTick.get(tick) ?? run.id;
    return { ...row, canRerun: true, ...(lastAttempt !== run.id && { lastAttempt }) };
  });
}

/** The latest start, without the records of ticks that did not run. */
export function lastRunMsOf(runs: readonly Pick<RunRow, 'outcome' | 'startedMs'>[]): number | undefined {
  const started = runs.filter(({ outcome }) => outcome !== 'missed' && outcome !== 'skipped');
  return started.length === 0 ? undefined : Math.max(...started.map(({ startedMs }) => startedMs));
}

/** While one is pending, a job accepts no other trigger or rerun. */
export function hasManualOrder({ orders }: JobState['data']): boolean {
  return orders.some(({ cause }) => cause === 'manual');
}

/** Earliest first. */
export function pendingRowsOf(state: JobState): PendingRunRow[] {
  return pendingOf(state).map(({ id, tick, cause, attempt, by, dueAt }) => ({
    id,
    tickMs: tick.getTime(),
    cause,
    attempt,
    dueMs: dueAt.getTime(),
    ...(by !== undefined && { by: ellipsize(by) }),
  }));
}

function runRowOf(job: string, run: StoredRun, liveness: Liveness): RunRow {
  const { id, tickMs, rerunMs = tickMs, cause, attempt, replica, beganMs, endedMs } = run;
  const { outcome, error, by, cancelledBy, resolvedBy } = run;
  const missedTicks = outcome === 'missed' ? missedTickCount(run) : 1;
  return {
    id,
    job,
    tickMs: Math.trunc(rerunMs),
    cause,
    attempt,
    replica: replicaName(replica),
    startedMs: Math.trunc(beganMs),
    outcome: outcome ?? (liveness.isLive(replica) ? 'running' : 'died'),
    ...(endedMs !== undefined && { endedMs: Math.trunc(endedMs) }),
    ...(error !== undefined && { error: abridgeError(error) }),
    ...(missedTicks > 1 && { missedTicks }),
    ...(by !== undefined && { by: ellipsize(by) }),
    ...(cancelledBy !== undefined && { cancelledBy: ellipsize(cancelledBy) }),
    ...(resolvedBy !== undefined && { resolvedBy }),
  };
}
