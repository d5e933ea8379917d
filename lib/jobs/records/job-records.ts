import { refuseUnknown } from '../../core/options.js';
import type { ServerAccess } from '../../core/server-access.js';
import { LockConfigurationError, LockError, quote, show } from '../../seam/errors.js';
import type { JobCause, JobOutcome } from './job-entry.js';
import { runId, type JobState, type RunNote } from './job-state.js';
import { Ledger } from './ledger.js';
import type { ReplicaState } from './replica-state.js';

/** One run of a job, or a tick that was not run. */
export interface JobRecord {
  /** The run id, as accepted by `cancel`. */
  readonly id: string;
  readonly job: string;
  /** The scheduled time, regardless of when the run started. */
  readonly tick: Date;
  readonly cause: JobCause;
  /** The attempt number, starting at 1. */
  readonly attempt: number;
  /** The replica that ran it, or '' if none did. The suffix after `~` changes with each process start. */
  readonly replica: string;
  readonly startedAt: Date;
  /** Undefined while it runs. */
  readonly endedAt: Date | undefined;
  readonly outcome: JobOutcome;
  /** The error message, or the reason it did not run. */
  readonly error: string | undefined;
  /** The user who triggered a manual run. */
  readonly by: string | undefined;
  /** The user who cancelled the run. It may continue until it checks its abort signal. */
  readonly cancelledBy: string | undefined;
}

/** A job as registered by its replicas. */
export interface JobInfo {
  readonly job: string;
  /** The cron expression; for other jobs, a string such as `every 5000 ms` or `once`. */
  readonly pattern: string;
  /** Undefined if the job uses the system time zone. */
  readonly timeZone: string | undefined;
  /** Undefined for non-cron jobs. A time in the past means that the tick is due and has not started yet. */
  readonly nextTick: Date | undefined;
  readonly paused: boolean;
  readonly pausedBy: string | undefined;
  /** The live replicas that have the job. */
  readonly replicas: readonly string[];
  readonly last: JobRecord | undefined;
}

/** Identifies the user behind an admin action in the job records. */
export interface JobActor {
  /** 1 to 100 characters. Default: the `identity` of this replica. */
  readonly by?: string;
}

export interface JobRunsOptions {
  /** 1 to 100; default 20. */
  readonly limit?: number;
}

const ACTOR: ReadonlySet<string> = new Set(['by']);
const RUNS: ReadonlySet<string> = new Set(['limit']);
const MOST_RUNS = 100;
const LONGEST_ACTOR = 100;

/** What people see of the records, and how they step in. */
export class JobRecords {
  private readonly ledger: Ledger;

  constructor(
    private readonly access: ServerAccess,
    ledger?: Ledger,
  ) {
    this.ledger = ledger ?? new Ledger(access);
  }

  async list(): Promise<readonly JobInfo[]> {
    await this.ledger.readAll();
    const { nowMs, replicas, states } = this.ledger;
    return states.flatMap((state) => infoOf(state, replicas, nowMs)).sort((a, b) => (a.job < b.job ? -1 : 1));
  }

  async runs(job: string, options: JobRunsOptions = {}): Promise<readonly JobRecord[]> {
    refuseUnknown('option of runs', options, RUNS);
    const { limit = 20 } = options;
    if (!Number.isInteger(limit) || limit < 1 || limit > MOST_RUNS)
      throw new LockConfigurationError(
        `limit is ${show(limit)}; expected an integer from 1 to ${MOST_RUNS}.`,
      );
    const state = await this.known(job);
    const { nowMs, replicas } = this.ledger;
    const records = state.seen.runs.map((run) => recordOf(job, run, replicas, nowMs));
    return records.reverse().slice(0, limit);
  }

  /** @returns the id of the run, or of the one that somebody asked for a moment ago */
  async trigger(job: string, actor: JobActor = {}): Promise<string> {
    const by = this.actorOf(actor);
    await this.known(job);
    const tickMs = Math.round(this.ledger.nowMs);
    const id = runId(job, tickMs, 1, 'manual');
    const state = await this.ledger.add(job, {
      type: 'order',
      order: { id, tickMs, cause: 'manual', attempt: 1, by },
    });
    const { orders, runs } = state.seen;
    return [...runs, ...orders].findLast(({ cause }) => cause === 'manual')?.id ?? id;
  }

  async pause(job: string, actor: JobActor = {}): Promise<void> {
    const by = this.actorOf(actor);
    await this.known(job);
    await this.ledger.add(job, { type: 'pause', by });
  }

  async resume(job: string, actor: JobActor = {}): Promise<void> {
    const by = this.actorOf(actor);
    await this.known(job);
    await this.ledger.add(job, { type: 'resume', by });
  }

  /** @returns false when it has ended */
  async cancel(id: string, actor: JobActor = {}): Promise<boolean> {
    const by = this.actorOf(actor);
    const job = typeof id === 'string' ? /^(.+)@\d{4,6}-\d\d-\d\dT/s.exec(id)?.[1] : undefined;
    if (job === undefined)
      throw new LockConfigurationError(
        `${show(id)} is not a run id; use an id from JobService.runs, such as 'Reports.nightly@2026-12-20T03:00:00Z'.`,
      );
    const state = await this.known(job);
    const isOpen = state.order(id) !== undefined || state.run(id)?.outcome === undefined;
    if (!isOpen || (!state.run(id) && !state.order(id))) return false;
    await this.ledger.add(job, { type: 'cancel', id, by });
    return true;
  }

  /** @throws LockError when no replica has ever had such a job */
  private async known(job: string): Promise<JobState> {
    if (typeof job !== 'string' || job === '')
      throw new LockConfigurationError(
        `The job name is ${show(job)}; expected a string such as 'Reports.nightly'.`,
      );
    const state = await this.ledger.read(job);
    if (state.seen.plan) return state;
    throw new LockError(`No replica has registered the job ${quote(job)}; use a name from JobService.list.`, {
      code: 'JOB_NOT_FOUND',
    });
  }

  private actorOf(actor: JobActor): string {
    refuseUnknown('option', actor, ACTOR);
    const { by = this.access.settings.identity } = actor;
    if (typeof by === 'string' && by.length > 0 && by.length <= LONGEST_ACTOR) return by;
    throw new LockConfigurationError(
      `by is ${show(by)}; expected a name of 1 to ${LONGEST_ACTOR} characters.`,
    );
  }
}

function infoOf(state: JobState, replicas: ReplicaState, nowMs: number): JobInfo[] {
  const { plan, nextMs, paused, runs } = state.seen;
  if (!plan) return [];
  const { job, pattern, timeZone } = plan;
  const last = runs.at(-1);
  return [
    {
      job,
      pattern,
      timeZone,
      nextTick: nextMs === undefined ? undefined : new Date(nextMs),
      paused: paused !== undefined,
      pausedBy: paused?.by,
      replicas: replicas.with(job, nowMs),
      last: last && recordOf(job, last, replicas, nowMs),
    },
  ];
}

/** What runs does so by the lease of its replica: without one, it has died, whether anybody has noted that or not. */
export function recordOf(job: string, run: RunNote, replicas: ReplicaState, nowMs: number): JobRecord {
  const { id, tickMs, cause, attempt, replica, beganMs, endedMs, outcome, error, by, cancelledBy } = run;
  return {
    id,
    job,
    tick: new Date(tickMs),
    cause,
    attempt,
    replica,
    startedAt: new Date(beganMs),
    endedAt: endedMs === undefined ? undefined : new Date(endedMs),
    outcome: outcome ?? (replicas.isLive(replica, nowMs) ? 'running' : 'died'),
    error,
    by,
    cancelledBy,
  };
}
