import type { ListPage } from './list-page.js';

/**
 * A job can be in several. `blocked`: a guard keeps refusing its ticks. `unhandled`: no live instance has the job or its
 * handler. `stopped`: every live instance has stopped its timer.
 */
export type JobCondition =
  | 'failed'
  | 'missed'
  | 'hung'
  | 'blocked'
  | 'unhandled'
  | 'overdue'
  | 'running'
  | 'paused'
  | 'stopped'
  | 'scheduled'
  | 'finished';

export interface JobTotals {
  readonly count: number;
  /** The number of jobs in each condition that occurs. */
  readonly conditions: Readonly<Partial<Record<JobCondition, number>>>;
  /** When the stored jobs were last counted; undefined if there are none. */
  readonly countedMs?: number;
}

/** The outcome and duration of a run, for charts. */
export type RunPoint = readonly [outcome: string, durationMs: number];

/** A row of `GET jobs?search=report&condition=failed&offset=20`. */
export interface JobListRow extends Pick<
  JobRow,
  'job' | 'pattern' | 'timeZone' | 'nextMs' | 'pausedBy' | 'pausedMs'
> {
  /** Set for a stored job. */
  readonly handler?: string;
  /** Worst first. */
  readonly conditions: readonly JobCondition[];
  /** The latest runs, oldest first. */
  readonly history: readonly RunPoint[];
  /** Set if the job's interval is too short for its scheduled runs to be recorded. */
  readonly isUnrecorded?: true;
  /** When the latest recorded run started. Missed and skipped ticks do not count. */
  readonly lastRunMs?: number;
  /** The error of the failed or missed run that `conditions` refers to. */
  readonly error?: string;
  /** The id of that run, if it can be rerun. */
  readonly rerun?: string;
  /** Whether a triggered run would start. */
  readonly canTrigger: boolean;
  /** Set if a triggered run may do the same work twice. */
  readonly activity?: 'pending' | 'running';
  /** Set for a paused one-off job whose time has passed. */
  readonly runsOnResume?: true;
  /** Identifies this state of the job in an action. Sent only to users with write access. */
  readonly version?: string;
}

/** `GET jobs`. */
export interface JobList extends ListPage<JobListRow> {
  /** The number of all matches that `GET reruns` would rerun; undefined if none. */
  readonly rerunCount?: number;
}

/** `GET reruns?search=report&condition=failed`, which requires write access. */
export interface RerunList {
  /** For each matching job that is not paused, its failed or missed run. At most 10,000. */
  readonly runs: readonly string[];
  readonly count: number;
}

/** What happens after a failure, and to a tick that is due during a run. */
export interface JobRules {
  /** `crash`: only a run whose instance died is repeated. Undefined without retries. */
  readonly retry?:
    | { readonly times: number; readonly backoffMs: number; readonly maxBackoffMs?: number }
    | 'crash';
  readonly overlap: string;
  /** Absent for the default. */
  readonly misfire?: string;
  readonly atMostMs?: number;
}

/** `GET job?name=…&outcome=failed&offset=20`. */
export interface JobDetails extends Omit<JobListRow, 'history'> {
  /** The IANA zone in which the pattern is evaluated, if it has one. */
  readonly zone?: string;
  readonly nextTicks: readonly number[];
  /** Set while a schedule from `reschedule` applies. */
  readonly override?: {
    readonly by: string;
    /** The schedule that a reset restores, if it is known. */
    readonly original?: Pick<JobRow, 'pattern' | 'timeZone'>;
  };
  /** Undefined if the job's stored plan has none, as in the job logs that early releases wrote. */
  readonly rules?: JobRules;
  readonly instances: number;
  readonly canReschedule: boolean;
  readonly canDelete: boolean;
  /** Changes with the payload; undefined without one, or without write access. */
  readonly payloadVersion?: string;
  /** The failed or missed run that `conditions` refers to. */
  readonly problem?: RunRow;
  /** The oldest run of a `hung` job, or the last skipped tick of a `blocked` one. */
  readonly stalled?: RunRow;
  readonly pending: readonly PendingRunRow[];
  /** The latest runs, oldest first. */
  readonly history: readonly (readonly [...RunPoint, startedMs: number])[];
  /** The number of recorded runs with each outcome. */
  readonly outcomes: Readonly<Record<string, number>>;
  /** Newest first. */
  readonly runs: ListPage<RunRow>;
}

/** `GET payload?job=…`, which requires write access. */
export interface JobPayload {
  /** JSON; undefined if the job has no payload. */
  readonly data?: string;
}

/** `GET ticks?cron=…&timeZone=…`, or with `every` or `at`, which requires write access. `job` names the job to edit. */
export interface TickPreview {
  /** The stored form of the schedule; undefined if it is invalid. */
  readonly pattern?: string;
  readonly ticks: readonly number[];
  /** Set for a time in the past: the job runs at once or after its pause, has had that time, or would miss it. */
  readonly past?: 'due' | 'paused' | 'used' | 'missed';
  /** Why it is invalid. */
  readonly problem?: string;
}

/** One run of a job. */
export interface RunRow {
  readonly id: string;
  readonly job: string;
  readonly tickMs: number;
  readonly cause: string;
  readonly attempt: number;
  readonly replica: string;
  readonly startedMs: number;
  readonly endedMs?: number;
  readonly outcome: string;
  readonly error?: string;
  /** The number of ticks that a missed run stands for, if there are several. */
  readonly missedTicks?: number;
  readonly by?: string;
  readonly cancelledBy?: string;
  /** The id of the successful run that made up for this one. */
  readonly resolvedBy?: string;
  /** The id of a pending or running attempt of the same tick. */
  readonly nextAttempt?: string;
  /** Set if the tick has not succeeded, has no open attempt, and a live instance can run it. */
  readonly canRerun?: true;
  /** Set instead of `canRerun` for a sharded job, whose ticks cannot be rerun. */
  readonly isSharded?: true;
  /** With `canRerun`: the id of the tick's last attempt, if that is another run. */
  readonly lastAttempt?: string;
  /** The JSON that the job returned. Sent only to users with write access, and shortened in lists. */
  readonly result?: string;
}

/** `GET run?id=…`. */
export interface RunDetails extends RunRow {
  readonly stack?: string;
  /** The latest lines that the job wrote, oldest first. */
  readonly log: readonly { readonly atMs: number; readonly message: string }[];
  /** The number of earlier lines that were discarded. */
  readonly droppedLines: number;
  /** The next attempt, if it has not started. */
  readonly pending?: PendingRunRow;
}

/** A run that has not started, such as a retry. */
export interface PendingRunRow extends Pick<RunRow, 'id' | 'tickMs' | 'cause' | 'attempt' | 'by'> {
  /** The earliest start. */
  readonly dueMs: number;
}

/** A job, with its schedule and state. */
export interface JobRow {
  readonly job: string;
  readonly pattern: string;
  readonly timeZone?: string;
  readonly nextMs?: number;
  readonly paused: boolean;
  readonly pausedBy?: string;
  /** When the pause began. */
  readonly pausedMs?: number;
  readonly replicas: readonly string[];
  /** The most recent runs and those in progress, oldest first. */
  readonly runs: readonly RunRow[];
  /** The next five runs that wait to start, earliest first; undefined if none. */
  readonly pending?: readonly PendingRunRow[];
}
