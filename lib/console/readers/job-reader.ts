/** Reads jobs, runs and instances for the console. */
import type { Clock } from '../../common/time/clock.js';
import { LockConfigurationError } from '../../common/errors/errors.js';
import type { ServerAccess } from '../../core/server/server-access.js';
import { isStoppedEverywhere } from '../../jobs/records/announced-stops.js';
import { JobLogClient } from '../../jobs/records/job-log-client.js';
import { hasJobStore } from '../../jobs/records/job-log-store.js';
import { jobOfRun, JobRecords } from '../../jobs/records/job-records.js';
import { REPLICA_TTL_MS } from '../../jobs/records/state/replica-state.js';
import { replicaName } from '../../jobs/records/state/run-id.js';
import { CronTicks } from '../../jobs/schedule/cron-ticks.js';
import { jobAdminOf, type JobAdmin } from '../../jobs/stored/index.js';
import type { StoredJob } from '../../jobs/stored/stored-job.js';
import { HANDLER_LABEL } from '../../jobs/records/membership.js';
import { ellipsize } from '../display-values.js';
import type { ConsoleState, JobRow, ReplicaRow, RunDetails } from '../state.js';
import { assess, factsOf, type AssessedJob, type JobSource } from './job-health.js';
import type { ScheduleInForce } from './job-version.js';
import { pendingRowsOf, runRowsOf, type Liveness } from './run-rows.js';
import { StoredJobIndex } from './stored-job-index.js';

/** A poll reads all logs at this interval, to discover new jobs. */
const FULL_READ_MS = 10_000;
/** The budget for all jobs of the full state: with many jobs, each shows fewer runs. */
const MAX_RUNS = 1_500;
const MAX_RUNS_PER_JOB = 20;
const MIN_RUNS_PER_JOB = 3;
const MAX_MISSED = 50;
export const MAX_PENDING = 5;

/**
 * Holds the job logs and the index of stored jobs. Records are judged as of the last successful read; otherwise an
 * outage would look like dead instances and missed ticks.
 */
export class JobReader {
  readonly logs: JobLogClient;
  readonly times = new CronTicks(() => []);
  readonly admin: JobAdmin;
  readonly stored: StoredJobIndex;
  private fullReadAtMs = -Infinity;
  private readAtMs = 0;

  constructor(
    private readonly access: ServerAccess,
    private readonly clock: Clock,
  ) {
    const logs = new JobLogClient(access);
    this.logs = logs;
    this.admin = jobAdminOf(access, this.times, { logs });
    this.stored = new StoredJobIndex(
      this.admin.stored.client,
      logs,
      this.times,
      clock,
      () => this.isSupported,
    );
  }

  get isSupported(): boolean {
    return hasJobStore(this.access.kind);
  }

  /** After a loss of data, a missing heartbeat proves nothing until the instances have had time to send one. */
  get isAfterLoss(): boolean {
    return this.readAtMs - (this.logs.replicas.loss?.atMs ?? -Infinity) < REPLICA_TTL_MS;
  }

  /** The handlers of live instances, by name. */
  get handlers(): readonly string[] {
    const { replicas } = this.logs;
    const live = replicas.all.filter(({ replica }) => replicas.isLive(replica, this.readAtMs));
    return [...new Set(live.flatMap(({ replica }) => replicas.labelsOf(replica, HANDLER_LABEL)))].sort();
  }

  /** The declared and registered jobs, as last read. */
  get declared(): ReadonlyMap<string, JobSource> {
    return new Map(
      this.logs.states.flatMap((state) => {
        const name = state.data.plan?.job;
        return name === undefined ? [] : [[name, { name, state }] as const];
      }),
    );
  }

  async poll(): Promise<number> {
    if (!this.isSupported) return 0;
    const startMs = this.clock.now();
    const isFull = startMs - this.fullReadAtMs >= FULL_READ_MS;
    await (isFull ? this.logs.readAll() : this.logs.readChanges());
    if (isFull) this.fullReadAtMs = startMs;
    this.readAtMs = this.logs.nowMs;
    return 1;
  }

  /** Reads one job from the server. As in `JobRecords`, a stored job hides a declared one that no instance has. */
  async read(name: string): Promise<JobSource | undefined> {
    if (!this.isSupported || name === '') return undefined;
    const state = await this.logs.read(name);
    const declared = state.data.plan && { name, state };
    if (declared && this.logs.replicas.withJob(name, this.logs.nowMs).length > 0) return declared;
    return (await this.stored.read([name])).get(name) ?? declared;
  }

  /** Job records that call `check` within each write to a stored job. It throws to prevent the write. */
  recordsWith(check: (job: StoredJob) => void): JobRecords {
    const { access, logs, admin, times } = this;
    return new JobRecords(access, logs, undefined, (name) => admin.stored.find(name, check), times);
  }

  /** The override of a declared job applies at once, although its instances copy it into the plan only later. */
  scheduleOf({ name, state, stored }: JobSource): ScheduleInForce {
    const { plan = { job: name, pattern: '' } } = state.data;
    if (stored) return { schedule: plan, by: plan.rescheduledBy };
    const { override } = this.logs.control(name);
    const { rescheduledBy, previous = [] } = plan;
    const declared =
      rescheduledBy === undefined ? plan : previous.findLast((one) => !('rescheduledBy' in one));
    return {
      schedule: override ? { ...override, isOncePerTick: true } : (declared ?? plan),
      by: override?.by,
    };
  }

  async run(id: string, showsResult: boolean): Promise<RunDetails | undefined> {
    const source = await this.read(jobNameIn(id));
    const row = source && runRowsOf(source.state, this.livenessOf(source)).find((one) => one.id === id);
    const run = row && (await this.admin.records.run(id));
    if (!run) return undefined;
    const { error, stack, log, droppedLines, result } = run;
    const pending = pendingRowsOf(source.state).find((order) => order.id === row.nextAttempt);
    return {
      ...row,
      ...(error !== undefined && { error }),
      ...(stack !== undefined && { stack }),
      ...(showsResult && result !== undefined && { result: JSON.stringify(result) }),
      log: log.map(({ at, message }) => ({ atMs: at.getTime(), message })),
      droppedLines,
      ...(pending && { pending }),
    };
  }

  /** The live instances that can run a job. */
  instancesOf({ name, stored }: JobSource): readonly string[] {
    return this.logs.replicas.withJob(
      stored ? HANDLER_LABEL + stored.definition.handler : name,
      this.readAtMs,
    );
  }

  livenessOf(source: JobSource): Liveness {
    const isStopped = !source.stored && isStoppedEverywhere(source.name, this.logs.replicas, this.readAtMs);
    const { isLive, isAfterLoss } = this;
    return { hasInstance: this.instancesOf(source).length > 0, isStopped, isLive, isAfterLoss };
  }

  assessOne(source: JobSource): AssessedJob {
    const liveness = this.livenessOf(source);
    return assess(factsOf(source, liveness, this.times), liveness, this.readAtMs);
  }

  /** All jobs, in any order. */
  assess(): readonly AssessedJob[] {
    const all = new Map([...this.declared].map(([name, source]) => [name, this.assessOne(source)]));
    const handlers = new Set<string | undefined>(this.handlers);
    const { isLive, isAfterLoss } = this;
    for (const { facts, seenMs } of this.stored.jobs) {
      const liveness = { hasInstance: handlers.has(facts.handler), isLive, isAfterLoss };
      if (!all.get(facts.name)?.hasInstance) all.set(facts.name, assess(facts, liveness, seenMs));
    }
    return [...all.values()];
  }

  /** The job lists of the full state. */
  lists(assessed: readonly AssessedJob[]): Pick<ConsoleState, 'missed' | 'jobs'> {
    if (assessed.length === 0) return {};
    const sources = [...this.declared.values()].sort((a, b) => (a.name < b.name ? -1 : 1));
    const length = Math.max(
      MIN_RUNS_PER_JOB,
      Math.min(MAX_RUNS_PER_JOB, Math.floor(MAX_RUNS / sources.length)),
    );
    const missed = assessed.flatMap((job) => job.missed).sort((a, b) => b.tickMs - a.tickMs);
    return { jobs: sources.map((source) => this.jobOf(source, length)), missed: missed.slice(0, MAX_MISSED) };
  }

  /**
   * Omits the per-start suffix of a name, unless a live instance already has that name.
   *
   * @param others instances known to be live from their locks
   */
  replicasWith(others: ReadonlySet<string>, atMs: number): readonly ReplicaRow[] {
    const rows = new Map<string, ReplicaRow>();
    const known = this.logs.replicas.all.toSorted((a, b) => a.seenMs - b.seenMs);
    for (const { replica, seenMs, sinceMs, version } of known) {
      const name = replicaName(replica);
      const isTaken = rows.get(name)?.isAlive === true;
      rows.set(isTaken ? replica : name, {
        replica: isTaken ? replica : name,
        heardMs: seenMs,
        isAlive: this.isLive(replica),
        ...(sinceMs !== undefined && { startedMs: sinceMs }),
        ...(version !== undefined && { version: ellipsize(version, 50) }),
      });
    }
    for (const replica of others)
      if (!rows.has(replica)) rows.set(replica, { replica, heardMs: atMs, isAlive: true });
    return [...rows.values()].sort((a, b) => (a.replica < b.replica ? -1 : 1));
  }

  private readonly isLive = (replica: string): boolean => this.logs.replicas.isLive(replica, this.readAtMs);

  private jobOf(source: JobSource, length: number): JobRow {
    const { name: job, state } = source;
    const { plan, nextMs, paused, orders } = state.data;
    const { pattern = '', timeZone } = plan ?? {};
    return {
      job,
      pattern: ellipsize(pattern),
      paused: paused !== undefined,
      replicas: this.instancesOf(source).map(replicaName),
      runs: runRowsOf(state, this.livenessOf(source)).filter(
        ({ outcome }, index, all) => outcome === 'running' || index >= all.length - length,
      ),
      ...(orders.length > 0 && { pending: pendingRowsOf(state).slice(0, MAX_PENDING) }),
      ...(timeZone !== undefined && { timeZone: ellipsize(timeZone) }),
      ...(nextMs !== undefined && { nextMs }),
      ...(paused && { pausedBy: ellipsize(paused.by), pausedMs: Math.round(paused.atMs) }),
    };
  }
}

/** Empty if it is not a run id. */
function jobNameIn(id: string): string {
  try {
    return jobOfRun(id);
  } catch (error) {
    if (error instanceof LockConfigurationError) return '';
    throw error;
  }
}
