/** Writes the manual runs that routes cause. */
import { LockError } from '../../common/errors/errors.js';
import type { JobDefinition } from '../definitions/job-definition.js';
import type { JobRecords } from './job-records.js';
import type { RecorderParts } from './recorder-parts.js';
import type { StartedRun } from './run-journal.js';
import { DOUBLE_CLICK_MS } from './state/job-state.js';
import { routeRunId } from './state/run-id.js';
import { storedShards } from './state/shard-progress.js';

/**
 * Records the start of a run that only this instance may execute, because its caller waits for the result. It runs even
 * if that fails.
 *
 * The rules of the log, which cannot change, accept the start of a manual run in two cases: it is pending, or it is
 * claimed and replaces a skipped record. Any instance could take a pending run, so a skipped record is written first.
 */
export async function recordManualStart(
  { context, replica, logs, writer, shardRuns }: RecorderParts,
  job: JobDefinition,
  unrecorded: StartedRun,
): Promise<StartedRun> {
  const { shards, beganMs } = unrecorded;
  const order = { ...unrecorded.order, by: context.identity };
  const reservation = { outcome: 'skipped', error: 'Its start has not been recorded.', beganMs } as const;
  const begin = { order, replica, isClaimed: true, ...(shards && { shards: storedShards(shards) }) } as const;
  const isReserved = await writer.write(job, {
    type: 'late',
    order,
    replica,
    ...reservation,
    endedMs: beganMs,
  });
  // A skipped record without its `begin` would ignore the outcome. The run therefore gets another id if the first write
  // may still arrive, and the second one is resent until it has.
  if (isReserved) await writer.writeOrBuffer(job, { type: 'begin', ...begin });
  const id = isReserved ? order.id : routeRunId(job.name, order.tickMs);
  const run = logs.job(job.name).run(id);
  const isNoted = run !== undefined && run.outcome === undefined;
  const started = { ...unrecorded, order: { ...order, id }, isNoted, beganMs: logs.nowMs };
  shardRuns.start(job, started);
  return started;
}

/**
 * Like `trigger`, but merges only with a run that has not started. One that has started may have missed what the route
 * has just written, or have been skipped on this instance.
 *
 * @returns false if no live instance has the job
 */
export async function requestManualRun(records: JobRecords, job: string): Promise<boolean> {
  const handle = await records.open(job).catch(ignoreNotFound);
  if (!handle?.hasInstance) return false;
  const { runs } = handle.state.data;
  const isMerged = (ms: number): boolean =>
    runs.some((run) => run.cause === 'manual' && Math.abs(run.tickMs - ms) < DOUBLE_CLICK_MS);
  let { tickMs } = records.manualOrderNow(job, '');
  while (isMerged(tickMs)) tickMs += DOUBLE_CLICK_MS;
  await records.trigger(job, {}, undefined, tickMs);
  return true;
}

function ignoreNotFound(error: unknown): undefined {
  if (error instanceof LockError && error.code === 'JOB_NOT_FOUND') return undefined;
  throw error;
}
