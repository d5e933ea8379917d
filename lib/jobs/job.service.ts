import { Injectable, Logger, type OnApplicationBootstrap, type OnModuleDestroy } from '@nestjs/common';
import { StandsFor } from '../locks/class-tokens.js';
import type { GuardRunner } from '../locks/guard-runner.js';
import type { LockService } from '../locks/lock.service.js';
import { markedMethods } from '../locks/marked-method.js';
import type { NestProviders } from '../locks/nest-providers.js';
import { runnerOf } from '../locks/runner-of.js';
import { errorMessage, LockConfigurationError, LockError } from '../seam/errors.js';
import { jobDeskOf } from './job-desk.js';
import { jobServiceToken } from './job.tokens.js';
import { JOB_FAILED, type JobListenerNote } from './on-job-failed.decorator.js';
import { JOURNAL_KINDS } from './journal-kinds.js';
import type {
  JobActor,
  JobInfo,
  JobRecord,
  JobRecords,
  JobRunDetails,
  JobRunsOptions,
} from './records/job-records.js';
import type { RunNote } from './records/job-state.js';
import type { KnownJob } from './known-job.js';
import type { Recorder } from './records/recorder.js';
import { runScopes, type CurrentJobRun } from './run-scope.js';

/** Where records can be kept. */
const KINDS: ReadonlySet<string> = new Set(JOURNAL_KINDS);

/**
 * Lists and controls the guarded jobs of all replicas and their run history. Admin actions apply to every
 * replica and persist across deployments.
 */
@StandsFor(jobServiceToken())
@Injectable()
export class JobService implements OnApplicationBootstrap, OnModuleDestroy {
  private readonly logger = new Logger(JobService.name);
  private readonly runner: GuardRunner;
  private recorder: Recorder | undefined;
  private records: JobRecords | undefined;
  private ending: Promise<void> | undefined;

  /** @internal */
  constructor(
    private readonly locks: LockService,
    private readonly providers: NestProviders,
    private readonly name: string | undefined,
    private readonly isOn: boolean,
    private readonly version?: string,
  ) {
    this.runner = runnerOf(locks);
  }

  /** The run that the caller is part of; undefined outside of recorded runs. */
  get current(): CurrentJobRun | undefined {
    return runScopes.getStore()?.run;
  }

  /** Lists all current and former jobs of all replicas. */
  async list(): Promise<readonly JobInfo[]> {
    return (await this.read()).list();
  }

  /** Returns a job's recent runs and failures, newest first. */
  async runs(job: string, options?: JobRunsOptions): Promise<readonly JobRecord[]> {
    return (await this.read()).runs(job, options);
  }

  /** Returns a run with its stack trace and log; undefined if it has not started or is no longer kept. */
  async run(id: string): Promise<JobRunDetails | undefined> {
    return (await this.read()).run(id);
  }

  /**
   * Runs the tick of an unsuccessful or missed run again, even while paused. Success sets `resolvedBy` on that run.
   *
   * @returns the ID of the new attempt
   * @throws LockError if the tick has succeeded, or a retry is pending or running
   */
  async rerun(id: string, actor?: JobActor): Promise<string> {
    const attempt = await (await this.read()).rerun(id, actor);
    void jobDeskOf(this.runner).book.look();
    return attempt;
  }

  /**
   * Runs a job once, now, on a replica that provides it, even while paused. Does not affect its schedule.
   *
   * @returns the run ID; a second call within a second returns the same ID
   */
  async trigger(job: string, actor?: JobActor): Promise<string> {
    const refusal = jobDeskOf(this.runner).book.known.find(({ name }) => name === job)?.refusal;
    if (refusal !== undefined) throw new LockError(`${job} cannot be triggered manually: ${refusal}.`);
    const id = await (
      await this.read()
    ).trigger(job, actor, () => {
      this.logger.warn(
        `No live replica has the job ${job}, so the triggered run is pending until one starts. Cancel it if the job was removed.`,
      );
    });
    void jobDeskOf(this.runner).book.look();
    return id;
  }

  /** Pauses the job on all replicas. Runs in progress continue. */
  async pause(job: string, actor?: JobActor): Promise<void> {
    await (await this.read()).pause(job, actor);
  }

  /** Resumes a paused job. Ticks that were due during the pause are not caught up. */
  async resume(job: string, actor?: JobActor): Promise<void> {
    await (await this.read()).resume(job, actor);
  }

  /**
   * Cancels a run by aborting the signals of `currentLease()` and `JobService.current`. It is recorded as
   * running until it stops.
   *
   * @returns false if it has already ended
   */
  async cancel(id: string, actor?: JobActor): Promise<boolean> {
    const isOpen = await (await this.read()).cancel(id, actor);
    void jobDeskOf(this.runner).book.look();
    return isOpen;
  }

  /** @throws LockConfigurationError if a job needs records that are not available */
  async onApplicationBootstrap(): Promise<void> {
    const { runner } = this;
    const { book } = jobDeskOf(runner);
    if (this.recorder || runner.grantsAll || book.known.length === 0) return;
    // an object that a test has put in the place of the locks: nothing that is guarded runs
    if (runner.traits.name === 'none') return;
    const isPossible = KINDS.has(runner.server.kind ?? '');
    if (!this.isOn || !isPossible) return this.refuseNeeds(book.known, isPossible);
    refuseCircles(book.known);
    const { JobRecords, Recorder, recordOf, Watch } = await import('./records/index.js');
    const recorder = new Recorder(runner, this.version);
    const { ledger } = recorder;
    const tell = (job: KnownJob, run: RunNote, stack?: string): void =>
      this.tell({
        ...recordOf(job.name, run, ledger.replicas, ledger.nowMs),
        ...(stack !== undefined && { stack }),
      });
    const inspect = (key: string): ReturnType<LockService['inspect']> => this.locks.inspect(key);
    const watch = new Watch({ runner, inspect, tell }, recorder, book.known);
    recorder.listener = { failed: tell, changed: (job) => watch.notice(job) };
    this.recorder = recorder;
    this.records = new JobRecords(runner.server, ledger);
    book.open(recorder, watch);
  }

  /** Waits for running jobs, then records their outcomes. */
  onModuleDestroy(): Promise<void> {
    return (this.ending ??= this.runner.windDown(async () => {
      await this.runner.work.drain();
      await jobDeskOf(this.runner).book.close();
    }));
  }

  private refuseNeeds(jobs: readonly KnownJob[], isPossible: boolean): void {
    for (const { name, policy } of jobs) {
      const need = policy.retry ? 'retry' : policy.after !== undefined ? 'after' : 'misfire';
      if (need === 'misfire' && policy.misfire === 'skip') continue;
      const why = isPossible
        ? 'LockModule has records: false'
        : `the backend "${this.runner.traits.name}" does not store them (memory, Redis, PostgreSQL, MySQL and MariaDB do)`;
      throw new LockConfigurationError(
        `${name} has the option ${need}, which requires job records, but ${why}. Remove the option.`,
      );
    }
  }

  private async read(): Promise<JobRecords> {
    const { JobRecords } = await import('./records/index.js');
    return (this.records ??= new JobRecords(this.runner.server));
  }

  private tell(record: JobRecord): void {
    const { job, id, outcome, error = '', attempt, cause } = record;
    this.runner.announce({ type: 'job-failed', job, run: id, outcome, error, attempt, cause });
    for (const { site, note, call } of markedMethods<JobListenerNote>(JOB_FAILED, this.providers)) {
      if (note.locks !== this.name || (note.job !== undefined && note.job !== job)) continue;
      const told = async (): Promise<unknown> => call(record);
      void this.runner.work.run(told).catch((failure: unknown) => {
        this.logger.warn(`${site} threw while handling a failed job: ${errorMessage(failure)}`);
      });
    }
  }
}

/** Jobs that wait for each other never begin. */
function refuseCircles(jobs: readonly KnownJob[]): void {
  const before = new Map(jobs.map(({ name, policy }) => [name, policy.after]));
  for (const { name } of jobs) {
    const chain = [name];
    for (
      let next = before.get(name);
      next !== undefined && chain.length <= jobs.length;
      next = before.get(next)
    ) {
      chain.push(next);
      if (next !== name) continue;
      throw new LockConfigurationError(
        `${chain.join(' runs after ')}, so it would never start; remove one of these after options.`,
      );
    }
  }
}
