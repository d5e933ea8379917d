import type { LeaderRow, ReplicaRow, ServerRow, ShardRow } from './instances.js';
import type { JobRow, JobTotals, RunRow } from './jobs.js';
import type { HolderRow } from './locks.js';
import type { QueueRow, QueueTotals } from './queues.js';

/**
 * `GET state`, and each message of `GET events`. It grows with the number of jobs, so the page uses the
 * {@link ConsoleSummary} and paged lists instead. Times are Unix milliseconds on the server's clock, long strings are
 * truncated, and fencing tokens are strings. Sections that the application does not use are undefined.
 */
export interface ConsoleState {
  readonly atMs: number;
  /** Display name, such as "staging". */
  readonly title: string;
  /** Whether this user may perform admin actions. */
  readonly write: boolean;
  readonly servers: readonly ServerRow[];
  readonly replicas?: readonly ReplicaRow[];
  /** The 50 newest missed runs. */
  readonly missed?: readonly RunRow[];
  /** The number of all missed runs. */
  readonly missedCount?: number;
  /** The number of all runs in progress. */
  readonly runningCount?: number;
  /** Stored jobs are not included. */
  readonly jobs?: readonly JobRow[];
  readonly leaders?: readonly LeaderRow[];
  readonly shards?: readonly ShardRow[];
  readonly queues?: readonly QueueRow[];
  /** Counts of locks that are held or have waiters, as of `atMs - ageMs`. */
  readonly locks: {
    readonly count: number;
    readonly waitedFor: number;
    /** `waitedFor` without internal locks, because a standby waits by design; undefined if none. */
    readonly contended?: number;
    readonly ageMs: number;
    /** How many of `count` are internal `tick:` claims of jobs; undefined if none. */
    readonly ticks?: number;
    /** How many of `count` the library holds for itself, including `ticks`; undefined if none. */
    readonly internal?: number;
  };
  /** Set while the lock server cannot be read. `sinceMs` is the time of the last current snapshot, if any. */
  readonly stale?: { readonly sinceMs?: number };
  /** Messages about data that could not be read. The remaining data is still shown. */
  readonly problems: readonly string[];
}

/** `GET state?summary`, and each message of `GET events?summary`. Its size is independent of the application's. */
export interface ConsoleSummary extends Pick<
  ConsoleState,
  'atMs' | 'title' | 'write' | 'servers' | 'locks' | 'stale' | 'problems' | 'missedCount' | 'runningCount'
> {
  /** Worst first. */
  readonly alerts: readonly Alert[];
  /** Set until everything has been read recently, so that totals may be wrong and alerts missing. */
  readonly isCounting?: true;
  /** The lock prefix, if a standalone console finds nothing under it. It may not be the application's prefix. */
  readonly emptyPrefix?: string;
  /** The few keys on which most calls have timed out in the last hour; undefined if none. */
  readonly timedOutKeys?: readonly AlertItem[];
  /** Undefined if the backend keeps no job records. */
  readonly jobTotals?: JobTotals;
  /** Undefined if there are no queues. */
  readonly queueTotals?: QueueTotals;
  readonly instanceTotals: {
    readonly alive: number;
    readonly lost: number;
    /** The number of versions among live instances. */
    readonly versions: number;
    /** The first few, which get a badge. */
    readonly names: readonly string[];
  };
}

export type AlertKind =
  | 'deadlocks'
  | 'stuck-locks'
  | 'no-instance'
  | 'failed-jobs'
  | 'missed-runs'
  | 'hung-runs'
  | 'blocked-jobs'
  | 'no-leader'
  | 'unowned-shards'
  | 'no-consumer'
  | 'stuck-messages'
  | 'servers-down'
  | 'unstable-leaders'
  | 'unhandled-jobs'
  | 'overdue-jobs'
  | 'growing-queues'
  | 'dead-letters'
  | 'lost-instances';

/** All current problems of one kind. */
export interface Alert {
  readonly kind: AlertKind;
  /** The total, in the unit that the kind names. */
  readonly count: number;
  /** The first few. One may stand for several of `count`. */
  readonly items: readonly AlertItem[];
  /** Whether `items` is incomplete. */
  readonly hasMore: boolean;
}

export interface AlertItem {
  /** The lock, job, queue, group, server or instance. */
  readonly name: string;
  /** Its share of the total, or the messages that wait in a queue, or the callers that wait for a lock. */
  readonly count?: number;
  readonly atMs?: number;
  readonly detail?: string;
  /** The id of a run that is offered for a rerun. */
  readonly rerun?: string;
  /** Whether another attempt is pending or running. */
  readonly isRetrying?: true;
  /** The stuck message of a queue. */
  readonly message?: { readonly id: string; readonly isInFlight: boolean };
  /** The stored key of a lock, and the holder that blocks it. */
  readonly lock?: { readonly key: string; readonly holder: HolderRow };
}
