/** The interface through which the pipeline records runs. */
import type { Refusal, ShardSet } from '../../nest/methods/job-tracker.js';
import type { JobDefinition, RunnableJob } from '../definitions/job-definition.js';
import type { JobPlan } from '../definitions/job-plan.js';
import type { RunRequest } from '../definitions/run-request.js';
import type { LogLine } from '../run-log.js';
import type { Explanation, JobReason } from './state/run-reasons.js';

/** A scheduled run that is about to start. */
export interface RunStart {
  readonly job: JobDefinition;
  readonly tickMs: number;
  /** The schedule that the tick was computed from. Default: the job's own. */
  readonly source?: JobPlan | undefined;
  /** Distinguishes multiple runs of one tick. */
  readonly part?: string;
  readonly shards?: ShardSet | undefined;
  /** False for a direct call, a timeout or an interval without `@OncePerTick`, which share no tick with other instances. */
  readonly isTimed?: boolean;
  /** Whether a new leader catches it up. */
  readonly isResumed?: boolean | undefined;
  /** Whether the lock of its tick was granted. */
  readonly isClaimed?: true;
  /** Whether only its record keeps other instances from running the tick too. */
  readonly isContested?: boolean;
  /** Each aborts when a part of its permission to run ends. */
  readonly signals?: readonly AbortSignal[] | undefined;
  /** Called before it waits for an earlier run. */
  readonly onRecorded?: () => void;
}

/** A run that may start. */
export interface StartedRun {
  readonly order: RunRequest;
  /** Whether its start was recorded. */
  readonly isNoted: boolean;
  readonly beganMs: number;
  /** The shards in its record, and the mask of those that it must work on. */
  readonly shards?: ShardSet | undefined;
  readonly dueShards?: bigint | undefined;
  /** Whether it was still waiting for an earlier run at the end of `shutdownTimeout`. It fails without a call. */
  readonly isDropped?: boolean;
  /** The signal that has aborted while it waited for an earlier run. It fails with that reason, without a call. */
  readonly interruption?: AbortSignal | undefined;
}

export interface RunEnding {
  readonly outcome: 'done' | 'failed' | 'skipped' | 'timed-out';
  readonly error?: string | undefined;
  readonly reason?: JobReason | undefined;
  readonly stack?: string | undefined;
  readonly result?: unknown;
  /** The delay until the next attempt, if there is one. */
  readonly retryInMs?: number | undefined;
  /** Whether it is a failure that has not been reported yet. It is reported unless a retry follows. */
  readonly needsReport: boolean;
}

/** A report about a run that is still in progress. */
export interface RunAlert extends Explanation {
  /** `skipped` is about the ticks that it blocks. */
  readonly outcome: 'timed-out' | 'skipped';
}

/** Receives the ends of runs, and the alerts about those that last too long. */
export interface RunSink<Job extends RunnableJob> {
  /** Whether the runs get a history. */
  readonly isRecorded: boolean;
  /** Records in the background, and reports a final failure. */
  end(job: Job, started: StartedRun, ending: RunEnding, lines: readonly LogLine[]): void;
  /** Reports at once, and records a timeout in the background. */
  alert(job: Job, started: StartedRun, alert: RunAlert): void;
  /** Whether many ticks have been held up by a run that excludes others. */
  isBlocking(job: Job, started: StartedRun): boolean;
}

export interface RunJournal extends RunSink<JobDefinition> {
  begin(start: RunStart): Promise<StartedRun | Refusal>;
}

export function isFinalFailure({ needsReport, retryInMs }: RunEnding): boolean {
  return needsReport && retryInMs === undefined;
}

/** The fields that a run's record takes from its end. */
export function storedEndingOf({ outcome, error, reason, result }: RunEnding): StoredEnding {
  return {
    outcome,
    ...(error !== undefined && { error }),
    ...(reason !== undefined && { reason }),
    ...(result !== undefined && { result }),
  };
}

interface StoredEnding extends Pick<RunEnding, 'outcome' | 'result'>, Partial<Explanation> {}
