/** The stored types of a job's snapshot. */
import type { JobPlan } from '../../definitions/job-plan.js';
import type { RunRequest } from '../../definitions/run-request.js';
import type { JobOutcome, StoredShards } from './job-entry.js';
import type { JobReason, MissedRange } from './run-reasons.js';
import type { ShardProgress } from './shard-progress.js';

/** The stored form of a run. */
export interface StoredRun extends RunRequest, MissedRange {
  readonly replica: string;
  readonly beganMs: number;
  readonly endedMs?: number;
  /** When its method ended, which may be long before `endedMs`. Only set for a job with `waitForCompletion`. */
  readonly finishedMs?: number;
  /** Undefined until its end, or the death of its instance, is recorded. */
  readonly outcome?: Exclude<JobOutcome, 'running'>;
  readonly error?: string;
  /** Read it with `reasonOf`, because a run of 0.2 or earlier has none. */
  readonly reason?: JobReason;
  /** Whether it was reported as timed out before it ended. */
  readonly isOverrun?: true;
  /** Identifies the handler and data that a one-off stored job ran with. */
  readonly input?: string;
  readonly cancelledBy?: string;
  /** The instance that detected that it died or was missed. */
  readonly foundBy?: string;
  /** The successful run that made up for this one. */
  readonly resolvedBy?: string;
  /** The pending run that has taken its place. A snapshot of 0.4 or earlier lacks it. */
  readonly supersededBy?: string;
  readonly shards?: StoredShards;
  readonly result?: unknown;
}

export interface PendingRun extends RunRequest {
  readonly dueMs: number;
}

export interface TimeRange {
  readonly afterMs: number;
  readonly untilMs: number;
}

export interface RunSpan {
  readonly beganMs: number;
  readonly endedMs: number;
}

export interface JobData {
  plan?: JobPlan;
  /** The first tick that is not accounted for, if known. */
  nextMs?: number | undefined;
  /** Ticks up to this time have had their run, or are known to be missed. */
  accountedMs: number;
  paused?: { readonly by: string; readonly atMs: number } | undefined;
  /** Ordered by start time. */
  runs: StoredRun[];
  orders: PendingRun[];
  parts: ShardProgress[];
  /** Recent ticks that have left `parts` with all of their shards accounted for. */
  settledTicks?: readonly number[];
  /** Ranges that `accountedMs` passes over without checking their ticks, such as the time just before a pause. */
  unaudited?: TimeRange[];
  /** The ranges that later ones have pushed out of `unaudited`, oldest first. */
  evictedRanges?: readonly TimeRange[] | undefined;
  /** The ticks whose records left the history before the audit reached them. */
  evictedTicks?: readonly number[] | undefined;
  /** When the runs with `waitForCompletion` that left the history before their audit began and ended. */
  evictedSpans?: readonly RunSpan[] | undefined;
  /** The latest tick that an instance without records has run. */
  unrecordedMs?: number;
  /** The latest `handoff` entry. If a compaction loses it, its ticks are reported as missed. */
  handoff?: { readonly afterMs: number; readonly atMs: number };
  /** The latest run that left the history as it ended, because many ticks were recorded during it. */
  lastLongRun?: RunSpan;
  /** When the job was removed or found without instances. Any other entry unsets it. */
  unusedSinceMs?: number | undefined;
}
