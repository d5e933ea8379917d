/** Why a job ran. */
export type JobCause = 'cron' | 'manual' | 'retry' | 'misfire' | 'after';

/** Identifies a pending or started run. Stored as `order`. All times are Unix ms. */
export interface RunRequest {
  /** `job@date`, followed by `#2` for the second attempt, or by `~part` if a tick has several runs. */
  readonly id: string;
  readonly tickMs: number;
  readonly cause: JobCause;
  readonly attempt: number;
  /** Set for a tick of `@OncePerTick` that was fired again, so that the next one waits for it on any instance. */
  readonly isResumed?: true;
  /** The user who requested it. */
  readonly by?: string;
  /** The tick of a requested rerun. Its `tickMs` may be shifted, so that it is not merged with an earlier manual run. */
  readonly rerunMs?: number;
}
