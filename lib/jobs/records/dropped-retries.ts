/**
 * Reports a failed attempt whose retry will never run. A failure is not reported while its retry is pending, so a
 * change that drops the retry, such as removing the job, must report it. The process that makes the change may have no
 * listeners, as with the CLI. It therefore writes the failure to a log, from which an instance claims it.
 */
import { errorMessage } from '../../common/errors/errors.js';
import { nestLogSink } from '../../nest/logging/log-sink.js';
import type { RunRequest } from '../definitions/run-request.js';
import type { JobLogClient } from './job-log-client.js';
import { UNREPORTED_LOG } from './job-log-store.js';
import type { PendingRun, StoredRun } from './state/job-data.js';
import type { JobState } from './state/job-state.js';
import { firstAttemptId, nextAttempt } from './state/run-id.js';
import { explain, reasonOf } from './state/run-reasons.js';
import { failureKey, type UnreportedFailure } from './state/unreported-state.js';

const FORGOTTEN = explain('error', 'Its retry was dropped, and its own record has left the history.');

/** A failed attempt whose report is held back by a pending retry. */
export interface RetriedFailure {
  readonly run: StoredRun;
  readonly retry: PendingRun;
}

/** Returns the job's failed attempts that have not been reported, because their retries are pending. */
export function retriedFailuresOf({ data: { runs, orders } }: JobState): RetriedFailure[] {
  return orders.flatMap((retry) => {
    const run = retry.cause === 'retry' ? failureBefore(retry, runs) : undefined;
    // A run that exceeded its `atMost` was already reported at that moment.
    return run && !run.isOverrun ? { run, retry } : [];
  });
}

/**
 * Returns the failures whose retries a change has dropped.
 *
 * @param after undefined if the job was removed
 */
export function droppedFailures(before: readonly RetriedFailure[], after: JobState | undefined): StoredRun[] {
  // A run that was recorded as crashed may end after all. Its outcome then changes, and it reports for itself.
  const isUnchanged = (run: StoredRun): boolean => (after?.run(run.id) ?? run).outcome === run.outcome;
  return before
    .filter(({ run, retry }) => !isPendingOrStarted(after, retry) && isUnchanged(run))
    .map(({ run }) => run);
}

/** Whether the attempt after a run is pending or has started. */
export function hasNextAttempt(state: JobState | undefined, run: RunRequest): boolean {
  return isPendingOrStarted(state, nextAttempt(run));
}

/** Leaves a failure for an instance to report, or else logs it. Never rejects, because the change has been made. */
export async function postFailure(logs: JobLogClient, failure: UnreportedFailure): Promise<void> {
  try {
    await logs.addToFailures(UNREPORTED_LOG, { type: 'failure', failure });
    if (!logs.failuresIn(UNREPORTED_LOG).has(failureKey(failure)))
      throw new Error('too many reports are waiting');
  } catch (cause) {
    const { id, error = '' } = failure.run;
    nestLogSink('JobService').error(
      `The run ${id} will not be retried, and its failure may not reach @OnJobFailed (${errorMessage(cause)}): ${error}`,
    );
  }
}

function isPendingOrStarted(state: JobState | undefined, { id }: RunRequest): boolean {
  return state?.order(id) !== undefined || Boolean(state?.run(id)?.replica);
}

/**
 * Finds the failed attempt that a retry follows, going back past the attempts that were skipped for a shutdown. If its
 * record has left the history, a placeholder is returned.
 */
function failureBefore(retry: RunRequest, runs: readonly StoredRun[]): StoredRun | undefined {
  const run = runs.find((one) => nextAttempt(one).id === retry.id);
  if (!run) {
    // Rebuild the id of the previous attempt. The first attempt has no suffix, and later ones end in `#2`, `#3`, ...
    const attempt = retry.attempt - 1;
    const id = firstAttemptId(retry.id) + (attempt > 1 ? `#${attempt}` : '');
    const order = { id, tickMs: retry.tickMs, cause: attempt > 1 ? 'retry' : 'cron', attempt } as const;
    return { ...order, replica: '', beganMs: retry.tickMs, outcome: 'failed', ...FORGOTTEN };
  }
  if (reasonOf(run) !== 'shutdown') return run;
  return run.cause === 'retry' ? failureBefore(run, runs) : undefined;
}
