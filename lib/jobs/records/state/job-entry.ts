/** The stored entry types of a job's log. */
import type { JobPlan } from '../../definitions/job-plan.js';
import type { RunRequest } from '../../definitions/run-request.js';
import type { ForeignLeader, JobReason } from './run-reasons.js';

/**
 * The outcome of a run. `died`: its instance stopped sending heartbeats. `skipped`: something, such as a held
 * lock, prevented it from starting. `missed`: it was due, but no instance ran it.
 */
export type JobOutcome = 'running' | 'done' | 'failed' | 'skipped' | 'timed-out' | 'died' | 'missed';

/** The total number of shards, and a run's shards as a hexadecimal bit mask. */
export type StoredShards = readonly [of: number, mask: string];

/** A JSON entry in a job's log, format 1. Readers ignore unknown types, and fields may only be added. */
export type JobEntry =
  /** Declares the job. A changed plan takes effect now. */
  | { readonly type: 'plan'; readonly plan: JobPlan; readonly nextMs?: number }
  | {
      readonly type: 'begin';
      /** `input` identifies the handler and data of a one-off stored job. */
      readonly order: RunRequest & { readonly input?: string };
      /** The process that runs it, with a suffix that is unique to its start. */
      readonly replica: string;
      /** When the next tick is due. */
      readonly nextMs?: number;
      readonly shards?: StoredShards;
      /** The tick's lock was granted, so any earlier run of that tick has lost it. */
      readonly isClaimed?: true;
    }
  | {
      readonly type: 'end';
      readonly id: string;
      readonly replica: string;
      readonly outcome: JobOutcome;
      readonly error?: string;
      /** The code of `error`. The entries of 0.2 and earlier have none. */
      readonly reason?: JobReason;
      /** As in `late`. */
      readonly missedSinceMs?: number;
      /** As in `StoredRun`. */
      readonly finishedMs?: number;
      /** What the handler returned. */
      readonly result?: unknown;
      /** The delay until the next attempt. */
      readonly retryInMs?: number;
    }
  /** A run whose start could not be written, or a tick that was not run. */
  | {
      readonly type: 'late';
      /** `foundBy` is the instance that detected a missed run. */
      readonly order: RunRequest & { readonly foundBy?: string };
      readonly replica: string;
      readonly outcome: JobOutcome;
      readonly error?: string;
      readonly reason?: JobReason;
      /** The number of ticks that a missed record stands for, and the first of them. */
      readonly missedTicks?: number;
      readonly missedSinceMs?: number;
      /** As in `StoredRun`. */
      readonly exceptTicks?: readonly number[];
      readonly result?: unknown;
      readonly beganMs: number;
      readonly endedMs: number;
      readonly finishedMs?: number;
      /** As in `begin`. */
      readonly shards?: StoredShards;
      readonly retryInMs?: number;
    }
  /** The run has been reported as timed out, and is still in progress. */
  | { readonly type: 'overrun'; readonly id: string }
  /** The run's instance stopped sending heartbeats. */
  | { readonly type: 'died'; readonly id: string; readonly by: string; readonly retryInMs?: number }
  /** Accounts for the ticks in (`fromMs`, `toMs`]. */
  | {
      readonly type: 'missed';
      readonly fromMs: number;
      readonly toMs: number;
      readonly nextMs?: number;
      /** The ticks to catch up. */
      readonly runs: readonly number[];
      /** The number of ticks that will never run, from `firstMs` to `latestMs`. */
      readonly lost: number;
      readonly firstMs?: number;
      readonly latestMs: number;
      /** Whether `lost` is a lower bound. */
      readonly isPartial?: true;
      /** Whether other ticks lie between the lost ones. */
      readonly hasGaps?: true;
      /** As in `StoredRun`. */
      readonly exceptTicks?: readonly number[];
      /** The election group whose leader did not have the job, and that leader. */
      readonly foreignLeader?: ForeignLeader;
      /** The latest of the ticks that an instance without records has run. */
      readonly unrecordedMs?: number;
      readonly by: string;
    }
  /** The leader starts no tick after `afterMs`, so its successor may. */
  | { readonly type: 'handoff'; readonly afterMs: number }
  /** The unaudited range with this end has been checked or, with `isEvicted`, all evicted ranges up to it. */
  | { readonly type: 'audited'; readonly untilMs: number; readonly isEvicted?: true; readonly by: string }
  /** Requests a manual run, or queues a tick that waits for its dependency. */
  | { readonly type: 'order'; readonly order: RunRequest; readonly nextMs?: number }
  /** Skips a pending run. */
  | {
      readonly type: 'drop';
      readonly id: string;
      readonly why: string;
      readonly reason?: JobReason;
      readonly replica: string;
    }
  /** The history was deleted, no live instance has the job, or one has it again. */
  | { readonly type: 'cleared' | 'unused' | 'used' }
  | { readonly type: 'pause'; readonly by: string }
  | { readonly type: 'resume'; readonly by: string }
  | { readonly type: 'cancel'; readonly id: string; readonly by: string };

export type Entry<T extends JobEntry['type']> = Extract<JobEntry, { type: T }>;
