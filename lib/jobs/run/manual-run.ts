/** Starts the run of a route's call on this instance. */
import type { ShardSet } from '../../nest/methods/job-tracker.js';
import type { ManualCall } from '../../nest/methods/manual-call.js';
import type { JobDefinition } from '../definitions/job-definition.js';
import type { Recording } from '../records/recording.js';
import type { RunSink, StartedRun } from '../records/run-journal.js';
import { routeRunId } from '../records/state/run-id.js';
import { wallNowMs } from '../wall-clock.js';

export interface ManualRun {
  readonly started: StartedRun;
  readonly sink: RunSink<JobDefinition>;
}

/**
 * Returns undefined before bootstrap. A call with arguments gets no record, and only its failure is reported: a retry
 * could not repeat it, and it does not do the work of a failed tick or of a `trigger` that its record would absorb.
 */
export async function beginManualRun(
  recording: Recording,
  job: JobDefinition,
  call: ManualCall,
  shards: ShardSet | undefined,
): Promise<ManualRun | undefined> {
  if (recording.opening) await recording.opening;
  const recorder = job.isRecorded ? recording.recorder : undefined;
  const keeper = call.hasArguments ? undefined : recorder;
  const journal = keeper ?? recording.reporter;
  if (!journal) return undefined;
  const tickMs = Math.round(recorder?.logs.nowMs ?? wallNowMs());
  const id = routeRunId(job.name, tickMs);
  const order = { id, tickMs, cause: 'manual', attempt: 1 } as const;
  const unrecorded = { order, isNoted: false, beganMs: tickMs, shards, dueShards: shards?.mask };
  const sink: RunSink<JobDefinition> = {
    isRecorded: recorder !== undefined,
    end: (_job, started, ending, lines) => {
      if (ending.reason === 'cancelled' && ending.outcome === 'skipped') call.skippedRun = 'cancelled';
      else if (ending.outcome === 'skipped' && ending.retryInMs !== undefined) call.skippedRun = 'repeated';
      journal.end(job, started, keeper ? ending : { ...ending, retryInMs: undefined }, lines);
    },
    alert: (_job, started, alert) => journal.alert(job, started, alert),
    isBlocking: (_job, started) => journal.isBlocking(job, started),
  };
  return { started: (await keeper?.beginManual(job, unrecorded)) ?? unrecorded, sink };
}
