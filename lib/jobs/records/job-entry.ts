/** Why a job ran. */
export type JobCause = 'cron' | 'manual' | 'retry' | 'misfire' | 'after';

/**
 * The outcome of a run. `died`: its replica stopped sending heartbeats. `skipped`: something, such as a held
 * lock, prevented it from starting. `missed`: it was due, but no replica ran it.
 */
export type JobOutcome = 'running' | 'done' | 'failed' | 'skipped' | 'timed-out' | 'died' | 'missed';

/** The stored form of a schedule. */
export interface PlanSchedule {
  /** The pattern of a cron job; `every 5000 ms`; `once`. */
  readonly pattern: string;
  readonly timeZone?: string;
  /** The declaring replica's time zone, if `timeZone` is not set. */
  readonly systemZone?: string;
  /** When it came into force. Older releases do not write this. */
  readonly sinceMs?: number;
  /** Whether each tick has one run, so that one without is missing. */
  readonly isOncePerTick?: true;
}

/** A job and its schedule. */
export interface JobPlan extends PlanSchedule {
  readonly job: string;
  /** The schedules that were in force before, oldest first. */
  readonly previous?: readonly PlanSchedule[];
  /** The replica that set it with `register` or `setTime`. */
  readonly setBy?: string;
  /** The user who set it with `reschedule`. */
  readonly rescheduledBy?: string;
  /** Whether it was added with `register`. */
  readonly isRegistered?: true;
}

/** A run that is to begin, or has begun. All times are in ms since 1970. */
export interface Order {
  /** `job@date`, with `#2` for the second attempt, and `~replica` for its part of the shards. */
  readonly id: string;
  readonly tickMs: number;
  readonly cause: JobCause;
  readonly attempt: number;
  /** Who asked for it. */
  readonly by?: string;
  /** The tick of a requested rerun. Its `tickMs` may be shifted, so that it is not merged with an earlier manual run. */
  readonly rerunMs?: number;
}

/**
 * What is written into the log of a job, as JSON. Format 1: whoever meets a `type` that he does not know passes over it, and
 * fields are only ever added.
 */
export type JobEntry =
  /** A replica has this job. Another plan than before begins to count now. */
  | { readonly type: 'plan'; readonly plan: JobPlan; readonly nextMs?: number }
  | {
      readonly type: 'begin';
      readonly order: Order;
      /** The process that runs it, which has a part of its own in this name. */
      readonly replica: string;
      /** When the next tick is due. */
      readonly nextMs?: number;
      /** Of how many shards these are its part: a bit for each, in hexadecimal digits. */
      readonly shards?: readonly [of: number, mask: string];
      /** The lock of its tick was granted, so whoever worked on that tick before does so no more. */
      readonly isClaimed?: true;
    }
  | {
      readonly type: 'end';
      readonly id: string;
      readonly replica: string;
      readonly outcome: JobOutcome;
      readonly error?: string;
      /** The next attempt is due so long from now. */
      readonly retryInMs?: number;
    }
  /** What could not be written in time. */
  | {
      readonly type: 'late';
      readonly order: Order;
      readonly replica: string;
      readonly outcome: JobOutcome;
      readonly error?: string;
      readonly beganMs: number;
      readonly endedMs: number;
      readonly retryInMs?: number;
    }
  /** Its replica was not heard of any more. */
  | { readonly type: 'died'; readonly id: string; readonly by: string; readonly retryInMs?: number }
  /** Ticks from after `fromMs` to `toMs` are accounted for: the others had no run. */
  | {
      readonly type: 'missed';
      readonly fromMs: number;
      readonly toMs: number;
      readonly nextMs?: number;
      /** Those that are to be run now. */
      readonly runs: readonly number[];
      /** How many are left out for good, the first and the latest of them. */
      readonly lost: number;
      readonly firstMs?: number;
      readonly latestMs: number;
      /** Whether `lost` is a lower bound. */
      readonly isPartial?: true;
      readonly by: string;
    }
  /** The unaudited range with this end has been checked. */
  | { readonly type: 'audited'; readonly untilMs: number; readonly by: string }
  /** Asks for a run: by hand, or for a tick that waits for another job. */
  | { readonly type: 'order'; readonly order: Order; readonly nextMs?: number }
  /** Nothing will come of an order, and why. */
  | { readonly type: 'drop'; readonly id: string; readonly why: string; readonly replica: string }
  | { readonly type: 'pause'; readonly by: string }
  | { readonly type: 'resume'; readonly by: string }
  | { readonly type: 'cancel'; readonly id: string; readonly by: string };
