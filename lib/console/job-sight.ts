import type { ServerAccess } from '../core/server-access.js';
import { JOURNAL_KINDS } from '../jobs/journal-kinds.js';
import { JobRecords, pendingOf, recordOf, type JobRecord } from '../jobs/records/job-records.js';
import { firstAttemptId, nameOf, runId, type JobState } from '../jobs/records/job-state.js';
import { Ledger } from '../jobs/records/ledger.js';
import { GRACE_MS } from '../jobs/records/missed-ticks.js';
import type { ConsoleState, JobRow, PendingRunRow, ReplicaRow, RunDetails, RunRow } from './state.js';
import { cut } from './text.js';

const KINDS: ReadonlySet<string> = new Set(JOURNAL_KINDS);
/** Jobs that were not known before are looked for in one of so many looks. */
const ALL_EVERY = 5;
/** With very many jobs each has a shorter strip. */
const MOST_RUNS = 1_500;
const LONGEST_STRIP = 20;
const SHORTEST_STRIP = 3;
const MOST_MISSED = 50;
const MAX_PENDING = 5;
const DAY_MS = 86_400_000;

/** Jobs, their runs and the replicas that have them, as they are recorded. */
export class JobSight {
  readonly ledger: Ledger;
  readonly records: JobRecords;
  private looks = 0;
  private readAtMs = 0;

  constructor(private readonly access: ServerAccess) {
    this.ledger = new Ledger(access);
    this.records = new JobRecords(access, this.ledger);
  }

  /** Whether such records are kept beside these locks. */
  private get isPossible(): boolean {
    return KINDS.has(this.access.kind ?? '');
  }

  async look(): Promise<number> {
    if (!this.isPossible) return 0;
    await (this.looks++ % ALL_EVERY === 0 ? this.ledger.readAll() : this.ledger.readNews());
    this.readAtMs = this.ledger.nowMs;
    return 1;
  }

  /** The last runs of one job, the newest first. */
  runs(job: string): readonly RunRow[] {
    const state = this.states.find(({ seen }) => seen.plan?.job === job);
    return state ? this.rowsOf(state).reverse() : [];
  }

  /** Queries only known runs, because the ledger retains every job name that it is asked for. */
  async details(id: string): Promise<RunDetails | undefined> {
    const state = this.states.find((one) => one.run(id) ?? one.order(id));
    const run = state && (await this.records.run(id));
    if (!run) return undefined;
    const { job, error, stack, log, droppedLines } = run;
    return {
      ...this.rowsOf(this.ledger.job(job)).find((row) => row.id === id),
      ...rowOf(run),
      ...(error !== undefined && { error }),
      ...(stack !== undefined && { stack }),
      log: log.map(({ at, message }) => ({ atMs: at.getTime(), message })),
      droppedLines,
    };
  }

  /** Asks the server whether a live replica has the job. */
  async isInUse(job: string): Promise<boolean> {
    await this.ledger.readNews();
    return this.ledger.replicas.with(job, this.ledger.nowMs).length > 0;
  }

  /**
   * Undefined parts are not in use.
   *
   * @param others replicas that live, by something else than their jobs
   */
  rows(others: ReadonlySet<string>, atMs: number): Pick<ConsoleState, 'replicas' | 'missed' | 'jobs'> {
    const { states } = this;
    const replicas = this.replicasWith(others, atMs);
    if (states.length === 0) return replicas.length > 0 ? { replicas } : {};
    const length = Math.max(SHORTEST_STRIP, Math.min(LONGEST_STRIP, Math.floor(MOST_RUNS / states.length)));
    const jobs = states.map((state) => this.jobOf(state, length)).sort((a, b) => (a.job < b.job ? -1 : 1));
    const missed = states.flatMap((state) => this.missedOf(state)).sort((a, b) => b.tickMs - a.tickMs);
    return { replicas, jobs, missed: missed.slice(0, MOST_MISSED) };
  }

  /** Records are judged as of the last read. Otherwise an outage would look like dead replicas and missed ticks. */
  private get lastRead(): Pick<Ledger, 'replicas' | 'nowMs'> {
    return { replicas: this.ledger.replicas, nowMs: this.readAtMs };
  }

  private get states(): readonly JobState[] {
    return this.ledger.states.filter(({ seen }) => seen.plan !== undefined);
  }

  /** By the names that people know, without the part that is another one after each start, as long as these differ. */
  private replicasWith(others: ReadonlySet<string>, atMs: number): readonly ReplicaRow[] {
    const { replicas, nowMs } = this.lastRead;
    const rows = new Map<string, ReplicaRow>();
    for (const { replica, seenMs, sinceMs, version } of [...replicas.all].sort(
      (a, b) => a.seenMs - b.seenMs,
    )) {
      const isAlive = replicas.isLive(replica, nowMs);
      const name = nameOf(replica);
      const isTaken = rows.get(name)?.isAlive === true;
      rows.set(isTaken ? replica : name, {
        replica: isTaken ? replica : name,
        heardMs: seenMs,
        isAlive,
        ...(sinceMs !== undefined && { startedMs: sinceMs }),
        ...(version !== undefined && { version: cut(version, 50) }),
      });
    }
    for (const replica of others)
      if (!rows.has(replica)) rows.set(replica, { replica, heardMs: atMs, isAlive: true });
    return [...rows.values()].sort((a, b) => (a.replica < b.replica ? -1 : 1));
  }

  private jobOf(state: JobState, length: number): JobRow {
    const { plan, nextMs, paused } = state.seen;
    const { job = '', pattern = '', timeZone } = plan ?? {};
    const { replicas, nowMs } = this.lastRead;
    return {
      job,
      pattern: cut(pattern),
      paused: paused !== undefined,
      replicas: replicas.with(job, nowMs).map(nameOf),
      runs: this.rowsOf(state).slice(-length),
      ...(state.seen.orders.length > 0 && { pending: pendingRowsOf(state) }),
      ...(timeZone !== undefined && { timeZone: cut(timeZone) }),
      ...(nextMs !== undefined && { nextMs }),
      ...(paused && { pausedBy: cut(paused.by) }),
    };
  }

  private rowsOf({ seen }: JobState): RunRow[] {
    const { replicas, nowMs } = this.lastRead;
    const job = seen.plan?.job ?? '';
    const open = [...seen.orders, ...seen.runs.filter(({ outcome }) => outcome === undefined)];
    const openByTick = new Map(open.map(({ id }) => [firstAttemptId(id), id]));
    const hasReplica = replicas.with(job, nowMs).length > 0;
    return seen.runs.map((run): RunRow => {
      const row = rowOf(recordOf(job, run, replicas, nowMs));
      if (run.outcome === undefined || run.outcome === 'done' || run.resolvedBy !== undefined) return row;
      const nextAttempt = openByTick.get(firstAttemptId(run.id));
      if (nextAttempt !== undefined) return { ...row, nextAttempt };
      return hasReplica && !run.shards ? { ...row, canRerun: true } : row;
    });
  }

  /** What had no run, unless that was long ago and the job has run since; and what is due, with nobody to run it. */
  private missedOf(state: JobState): RunRow[] {
    const { nowMs, replicas } = this.lastRead;
    const { plan, nextMs, paused } = state.seen;
    const rows = this.rowsOf(state);
    const lastGoodMs = Math.max(
      0,
      ...rows.filter(({ outcome }) => outcome === 'done').map(({ tickMs }) => tickMs),
    );
    const missed = rows.filter(
      ({ outcome, tickMs, resolvedBy }) =>
        outcome === 'missed' && resolvedBy === undefined && (tickMs > lastGoodMs || tickMs > nowMs - DAY_MS),
    );
    if (!plan?.isOncePerTick || paused || nextMs === undefined || nextMs > nowMs - GRACE_MS) return missed;
    const isKnown = replicas.with(plan.job, nowMs).length > 0;
    // it may have gone from the code
    if (!isKnown && nextMs < nowMs - DAY_MS) return missed;
    const due: RunRow = {
      id: runId(plan.job, nextMs),
      job: plan.job,
      tickMs: nextMs,
      cause: 'cron',
      attempt: 1,
      replica: '',
      startedMs: nextMs,
      outcome: 'missed',
      error: isKnown ? 'No replica has started it yet.' : 'No live replica has this job.',
    };
    return [...missed, due];
  }
}

function rowOf(record: JobRecord): RunRow {
  const { id, job, tick, cause, attempt, replica, startedAt, endedAt } = record;
  const { outcome, error, by, cancelledBy, resolvedBy } = record;
  return {
    id,
    job,
    tickMs: tick.getTime(),
    cause,
    attempt,
    replica: nameOf(replica),
    startedMs: startedAt.getTime(),
    outcome,
    ...(endedAt && { endedMs: endedAt.getTime() }),
    ...(error !== undefined && { error: cut(error) }),
    ...(by !== undefined && { by: cut(by) }),
    ...(cancelledBy !== undefined && { cancelledBy: cut(cancelledBy) }),
    ...(resolvedBy !== undefined && { resolvedBy }),
  };
}

function pendingRowsOf(state: JobState): PendingRunRow[] {
  return pendingOf(state)
    .slice(0, MAX_PENDING)
    .map(({ id, tick, cause, attempt, by, dueAt }) => ({
      id,
      tickMs: tick.getTime(),
      cause,
      attempt,
      dueMs: dueAt.getTime(),
      ...(by !== undefined && { by: cut(by) }),
    }));
}
