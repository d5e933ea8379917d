import type { StoredRun } from '../records/state/job-data.js';
import type { ScheduleRow } from './schedule-store.js';
import type { StoredJob } from './stored-job.js';
import type { WorkerHost } from './worker-host.js';

/** A step on a due row. */
export interface RowStep {
  readonly before: ScheduleRow;
  readonly job: StoredJob;
  readonly row: ScheduleRow;
  /** The records that the step has created, with this instance as `foundBy`. */
  readonly failures: readonly StoredRun[];
}

/**
 * Writes a step, and reports its failures if it was applied. A conflict does not rule that out: the response may have
 * been lost, and the row changed again before the write was resent.
 *
 * @returns false if the row has changed meanwhile
 */
export async function commitStep(
  host: WorkerHost,
  { before, job, row, failures }: RowStep,
): Promise<boolean> {
  const { jobs, context, reportFailure } = host;
  const isWritten = await jobs.client.replace(job.name, before, row, context.shutdown.closing);
  const current = isWritten || failures.length === 0 ? undefined : (await jobs.client.read(job.name)).row;
  const history = current && jobs.client.jobOf(current).history;
  for (const run of failures) {
    const stored = history?.run(run.id);
    if (isWritten || (stored && stored.foundBy === run.foundBy && stored.endedMs === run.endedMs))
      reportFailure(job, run);
  }
  return isWritten;
}
