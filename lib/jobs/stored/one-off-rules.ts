/**
 * The rules for a stored job with `at`. No later tick makes up for a run that it loses, so it must run for its latest
 * time and data, or be reported; and it must never run for a time that has been replaced.
 */
import { createHash } from 'node:crypto';
import { oneOffTimeOf } from '../definitions/job-plan.js';
import type { PendingRun, StoredRun } from '../records/state/job-data.js';
import type { JobState } from '../records/state/job-state.js';
import { firstAttemptId, isTriggered, nextAttempt, runId } from '../records/state/run-id.js';
import type { StoredDefinition } from './schedule-options.js';

/** Identifies what a run is called with. */
export function inputOf({ handler, data = '' }: StoredDefinition): string {
  return createHash('sha256').update(`${handler} ${data}`).digest('base64url').slice(0, 12);
}

/**
 * Returns the latest run if it has done, or is doing, what the job asks for.
 *
 * @param isNewInput decides about a run that 0.2 has stored, which has no input
 */
export function fulfillingRun(
  { data: { runs } }: JobState,
  {
    atMs,
    input,
    isNewInput,
  }: { readonly atMs: number; readonly input: string; readonly isNewInput: boolean },
): StoredRun | undefined {
  const last = runs.findLast(
    (run) => run.outcome !== 'skipped' && run.outcome !== 'missed' && !isTriggered(run),
  );
  if (last?.tickMs !== atMs || (last.outcome ?? 'done') !== 'done') return undefined;
  return (last.input === undefined ? !isNewInput : last.input === input) ? last : undefined;
}

/**
 * Returns the time to store for the tick. It also names the run, so it moves by a millisecond for each earlier run at
 * that time. With the same id, the history would discard the run as a duplicate.
 */
export function unusedTickMs(job: string, { data: { runs, orders } }: JobState, atMs: number): number {
  const used = new Set([...runs, ...orders].map(({ id }) => firstAttemptId(id)));
  let tickMs = atMs;
  while (used.has(runId(job, tickMs))) tickMs++;
  return tickMs;
}

/** Whether a run began for a time that has since been replaced. */
export function isReplacedRun(
  { data: { plan } }: JobState,
  run: StoredRun,
  marked: readonly string[],
): boolean {
  // a row that 0.2 has replaced has no marks, so the times decide
  const atMs = plan && oneOffTimeOf(plan);
  const isEarlier = atMs !== undefined && run.tickMs !== atMs && run.beganMs < (plan?.sinceMs ?? 0);
  return isEarlier || marked.includes(run.id);
}

/** The pending retries of such runs. They would get the new data, at the old time. */
export function replacedRetries(history: JobState, marked: readonly string[]): PendingRun[] {
  const { runs, orders } = history.data;
  return orders.filter(
    ({ id, cause }) =>
      cause === 'retry' &&
      runs.some((run) => nextAttempt(run).id === id && isReplacedRun(history, run, marked)),
  );
}
