/** The public views of jobs and runs, and their mapping from the stored state. */
import type { JobCause } from '../definitions/run-request.js';
import type { JobOutcome } from './state/job-entry.js';
import type { StoredRun } from './state/job-data.js';
import type { JobState } from './state/job-state.js';
import { missedTickCount, reasonOf, type JobReason } from './state/run-reasons.js';
import type { ReplicaState } from './state/replica-state.js';
import { isStoppedEverywhere } from './announced-stops.js';
import { indexesIn, parseMask } from '../definitions/shard-mask.js';

/** One run of a job, or a tick that was not run. */
export interface JobRecord {
  /** The run id, as accepted by `run`, `rerun` and `cancel`. */
  readonly id: string;
  readonly job: string;
  /** The scheduled time, regardless of when the run started. */
  readonly tick: Date;
  readonly cause: JobCause;
  /** The attempt number, starting at 1. */
  readonly attempt: number;
  /** The instance that ran it, or '' if none did. The suffix after `~` changes with each process start. */
  readonly replica: string;
  readonly startedAt: Date;
  /** Undefined while it runs, which a run that is `timed-out` may still do. */
  readonly endedAt: Date | undefined;
  readonly outcome: JobOutcome;
  /** The messages of the thrown error and its causes, or the reason it did not run. */
  readonly error: string | undefined;
  /** Why it did not succeed, as a code. Absent for a run that is `running` or `done`. */
  readonly reason?: JobReason;
  /** The number of ticks that a `missed` record stands for, up to its own. After a very long gap, a lower bound. */
  readonly missedTicks?: number;
  /** The user who triggered a manual run. */
  readonly by: string | undefined;
  /** The user who cancelled the run. It may continue until it checks its abort signal. */
  readonly cancelledBy: string | undefined;
  /** The id of the successful retry, rerun or triggered run that made up for this one. */
  readonly resolvedBy?: string;
  /** What the handler returned, if that is JSON of at most 1,000 characters. */
  readonly result?: unknown;
  /** The indexes of the shards that the record is about; absent if it is about the whole tick. */
  readonly shards?: readonly number[];
  /** The stack traces of the error and its causes. Set only by `JobService.run` and for `@OnJobFailed`. */
  readonly stack?: string;
  /** The handler of a stored job. Set only for `@OnJobFailed`. */
  readonly handler?: string;
  /** The `data` of a stored job. Set only for `@OnJobFailed`. */
  readonly data?: unknown;
}

/** A run with its stack trace and log. */
export interface JobRunDetails extends JobRecord {
  /** The latest lines written with `JobService.current.log`, oldest first. */
  readonly log: readonly { readonly at: Date; readonly message: string }[];
  /** The number of earlier lines that were discarded. */
  readonly droppedLines: number;
}

/** A run that has not started: a retry, a catch-up, a manual request, or a tick that waits for its dependency. */
export interface PendingJobRun extends Pick<JobRecord, 'id' | 'tick' | 'cause' | 'attempt' | 'by'> {
  /** The earliest start. */
  readonly dueAt: Date;
}

/** A job as registered by its instances. */
export interface JobInfo {
  readonly job: string;
  /** The cron expression; for other jobs, a string such as `every 5000 ms` or `once`. */
  readonly pattern: string;
  /** Undefined if the job uses the system time zone. */
  readonly timeZone: string | undefined;
  /** Undefined for non-cron jobs. A time in the past means that the tick has not started yet, or the job is paused. */
  readonly nextTick: Date | undefined;
  /** The user who set the schedule with `reschedule`; absent if the declared schedule applies. */
  readonly rescheduledBy?: string;
  readonly paused: boolean;
  readonly pausedBy: string | undefined;
  /** When the pause began; absent unless the job is paused. */
  readonly pausedAt?: Date;
  /** Present if every live instance has stopped the job's timer, so that its ticks do not run. */
  readonly stopped?: true;
  /** The live instances that have the job. */
  readonly replicas: readonly string[];
  /** The latest record. A missed tick that is reported late does not replace the record of a later tick. */
  readonly last: JobRecord | undefined;
  /** Runs that have not started, earliest first; absent if there are none. */
  readonly pending?: readonly PendingJobRun[];
}

export function pendingOf({ data }: JobState): PendingJobRun[] {
  return [...data.orders]
    .sort((a, b) => a.dueMs - b.dueMs)
    .map(({ id, tickMs, rerunMs = tickMs, cause, attempt, by, dueMs }) => ({
      id,
      tick: new Date(rerunMs),
      cause,
      attempt,
      by,
      dueAt: new Date(dueMs),
    }));
}

export function infoOf(state: JobState, replicas: ReplicaState, nowMs: number): JobInfo[] {
  const { plan, nextMs, paused, runs } = state.data;
  if (!plan) return [];
  const { job, pattern, timeZone } = plan;
  const latestTickMs = Math.max(...runs.map(({ tickMs }) => tickMs));
  const last = runs.findLast(({ outcome, tickMs }) => outcome !== 'missed' || tickMs === latestTickMs);
  return [
    {
      job,
      pattern,
      timeZone,
      nextTick: nextMs === undefined ? undefined : new Date(nextMs),
      ...(plan.rescheduledBy !== undefined && { rescheduledBy: plan.rescheduledBy }),
      paused: paused !== undefined,
      pausedBy: paused?.by,
      ...(paused && { pausedAt: new Date(paused.atMs) }),
      ...(isStoppedEverywhere(job, replicas, nowMs) && { stopped: true as const }),
      replicas: replicas.withJob(job, nowMs),
      last: last && recordOf(job, last, replicas, nowMs),
      ...(state.data.orders.length > 0 && { pending: pendingOf(state) }),
    },
  ];
}

/** An open run whose instance's heartbeats have expired counts as died, even before that is recorded. */
export function recordOf(job: string, run: StoredRun, replicas: ReplicaState, nowMs: number): JobRecord {
  const { id, tickMs, cause, attempt, replica, beganMs, endedMs, error, by, cancelledBy } = run;
  const whileOpen = run.isOverrun ? 'timed-out' : 'running';
  const outcome = run.outcome ?? (replicas.isLive(replica, nowMs) ? whileOpen : 'died');
  const reason = reasonOf({ ...run, outcome });
  return {
    id,
    job,
    tick: new Date(run.rerunMs ?? tickMs),
    cause,
    attempt,
    replica,
    startedAt: new Date(beganMs),
    endedAt: endedMs === undefined ? undefined : new Date(endedMs),
    outcome,
    error,
    ...(reason !== undefined && { reason }),
    ...(reason === 'not-started' && { missedTicks: missedTickCount(run) }),
    by,
    cancelledBy,
    ...(run.resolvedBy !== undefined && { resolvedBy: run.resolvedBy }),
    ...(run.result !== undefined && { result: run.result }),
    ...(run.shards && { shards: indexesIn(parseMask(run.shards[1])) }),
  };
}
