import { Backoff } from '../../common/backoff.js';
import { errorMessage } from '../../common/errors.js';
import { PollLoop } from '../../common/poll-loop.js';
import type { HandlerMethod } from '../job-handler.decorator.js';
import { HEARTBEAT_MS } from '../records/membership.js';
import type { StoredRun } from '../records/state/job-data.js';
import { REPLACED } from '../records/state/run-reasons.js';
import { isCrashLooping } from '../rules/crash-rule.js';
import { BacklogMonitor } from './backlog-monitor.js';
import { dropLateTicks, endCrashedRuns, skipOverlappingTicks, startNextRun } from './due-step.js';
import { HandlerSlots } from './handler-slots.js';
import { commitStep } from './row-commit.js';
import type { DueRows, ScheduleRow } from './schedule-store.js';
import type { StoredJob } from './stored-job.js';
import type { StoredRuns } from './stored-runs.js';
import type { WorkerHost } from './worker-host.js';

const MAX_ROWS_PER_POLL = 100;
const MAX_PASSED_ROWS = 1_000;
/** Every third poll of a worker that cannot keep up. */
const SURVEY_INTERVAL_MS = 2.5 * HEARTBEAT_MS;
const ERROR_BACKOFF = { initialMs: 250, maxMs: HEARTBEAT_MS };

/**
 * Takes the due jobs of one handler while it has free slots. It sleeps until the next one is due, it is woken, or a
 * heartbeat's time has passed, because notifications may be lost.
 *
 * A due row whose job may not start here is only tidied, and stays due for the other instances. Polls read past it.
 */
export class HandlerWorker {
  private readonly slots: HandlerSlots;
  private readonly backlog: BacklogMonitor;
  /** Whether more rows may be due than it has taken. */
  private isBehind = false;
  /** The number of due rows that the last poll has left as they were. */
  private passedRows = 0;
  private surveyedAtMs = -Infinity;
  private readonly loop: PollLoop;
  private readonly backoff = new Backoff(ERROR_BACKOFF);

  constructor(
    private readonly host: WorkerHost,
    private readonly runs: StoredRuns,
    private readonly handler: HandlerMethod,
  ) {
    this.slots = new HandlerSlots(handler.concurrency);
    this.backlog = new BacklogMonitor(host, handler);
    this.loop = new PollLoop({
      clock: host.context.clock,
      poll: () => this.poll().catch((error: unknown) => this.handlePollError(error)),
      keepsProcessAlive: true,
      inScope: (run) => host.inBackground(run),
    });
  }

  wake(): void {
    void this.loop.wake();
  }

  close(): void {
    void this.loop.close();
  }

  /** Returns the retry delay. */
  private handlePollError(error: unknown): number {
    const { log, shutdown } = this.host.context;
    log.warn(`Could not take the due jobs of ${this.handler.name}; retrying: ${errorMessage(error)}`, error);
    this.loop.cancel();
    return shutdown.closing.aborted ? Infinity : this.backoff.nextMs();
  }

  /** Returns the delay until the next poll. */
  private async poll(): Promise<number> {
    const { jobs, membership, context } = this.host;
    const { name, concurrency } = this.handler;
    if (context.shutdown.closing.aborted) return Infinity;
    // the others would take the runs of an instance without a recent heartbeat for crashed
    if (!membership.isConnected) return HEARTBEAT_MS;
    if (this.isBehind || this.slots.free === 0 || this.handler.isRefused()) await this.survey();
    if (this.handler.isRefused()) return HEARTBEAT_MS;
    // in a burst, each instance starts at another row, so that they do not compete for the same ones
    const rank = this.isBehind ? Math.max(0, jobs.instancesOf(name).indexOf(membership.replica)) : 0;
    this.isBehind = true;
    if (this.slots.free === 0) return HEARTBEAT_MS;
    const limit = Math.min(this.slots.free, MAX_ROWS_PER_POLL) + this.passedRows;
    const offset = rank * 2 * Math.min(concurrency, MAX_ROWS_PER_POLL);
    const { nowMs, rows, nextMs = Infinity } = await this.due(limit, offset);
    if (context.shutdown.closing.aborted) return Infinity;
    this.isBehind = rows.length === limit;
    if (offset === 0 && !this.isBehind) this.backlog.clear();
    const passed = (await allOf(rows.map((row) => this.step(row, nowMs)))).filter((isChanged) => !isChanged);
    const passedBefore = this.passedRows;
    if (offset === 0) this.passedRows = Math.min(passed.length, MAX_PASSED_ROWS);
    this.backoff.reset();
    // a row that was changed may be due again, with another tick
    const hasMore = passed.length < rows.length || (this.isBehind && this.passedRows > passedBefore);
    return hasMore || offset > 0 ? 0 : Math.min(nextMs - nowMs, HEARTBEAT_MS);
  }

  /** Does for the oldest due rows what needs no slot, and looks at how long they have been waiting. */
  private async survey(): Promise<void> {
    const { jobs, context } = this.host;
    if (context.clock.now() - this.surveyedAtMs < SURVEY_INTERVAL_MS) return;
    this.surveyedAtMs = context.clock.now();
    const { nowMs, rows } = await this.due(MAX_ROWS_PER_POLL, 0);
    if (context.shutdown.closing.aborted) return;
    const due = rows.map((row) => ({ row, job: jobs.client.jobOf(row) }));
    // a job that waits behind its own run is reported by that run
    const first = due.find(({ job }) => job.openRuns.length === 0 && job.waitingSinceMs(nowMs) !== undefined);
    this.backlog.observe(first && { job: first.job, sinceMs: first.row.dueMs ?? 0 }, nowMs);
    await allOf(due.map(({ row, job }) => this.tidy(row, job, nowMs)));
  }

  private due(limit: number, offset: number): Promise<DueRows> {
    const { name } = this.handler;
    return this.host.jobs.client.ask('take the due jobs', (store) => store.due(name, limit, offset));
  }

  /** Resolves when the row has been written, or lost to another instance; with false if it stays as it is. */
  private async step(row: ScheduleRow, nowMs: number): Promise<boolean> {
    const { jobs, membership } = this.host;
    // the rows before it have filled the slots, so a later poll decides
    if (this.slots.free === 0) return true;
    const job = jobs.client.jobOf(row);
    const mayStart = this.slots.admits(job.name) && !isCrashLooping(job.history.data.runs, membership);
    if (!mayStart || job.hasExpired(nowMs)) return this.tidy(row, job, nowMs);
    await this.take(row, job, nowMs);
    return true;
  }

  /** Deletes an expired job, or records its crashed runs and skipped ticks. Returns false if there was nothing to do. */
  private async tidy(before: ScheduleRow, job: StoredJob, nowMs: number): Promise<boolean> {
    const { jobs, membership } = this.host;
    if (job.hasExpired(nowMs)) return jobs.client.replace(job.name, before, null).then(() => true);
    job.dropReplacedRetries(nowMs);
    const failures = endCrashedRuns(job, nowMs, membership);
    skipOverlappingTicks(job, nowMs);
    const row = job.toRow(nowMs);
    if (row.text === before.text && (row.dueMs ?? Infinity) <= nowMs) return false;
    await commitStep(this.host, { before, job, row, failures });
    return true;
  }

  /** Resolves before the run ends. Shutdown also waits for the run. */
  private take(row: ScheduleRow, job: StoredJob, nowMs: number): Promise<void> {
    this.slots.take(job.name);
    return new Promise((onTaken, onError) => {
      void this.host.context.shutdown
        .track(() => this.takeAndRun(row, job, nowMs, onTaken))
        .catch(onError)
        .finally(() => {
          this.slots.release(job.name);
          if (this.isBehind || this.passedRows > 0) this.wake();
          onTaken();
        });
    });
  }

  private async takeAndRun(
    before: ScheduleRow,
    job: StoredJob,
    nowMs: number,
    onTaken: () => void,
  ): Promise<void> {
    const { membership } = this.host;
    const { replica } = membership;
    job.dropReplacedRetries(nowMs);
    const failures = [...endCrashedRuns(job, nowMs, membership), ...dropLateTicks(job, nowMs, replica)];
    const record = this.unnoticedRun(job, nowMs) ?? startNextRun(job, nowMs, replica);
    const row = job.toRow(nowMs);
    if (!(await commitStep(this.host, { before, job, row, failures })) || !record) return;
    const running = this.runs.run(this.handler, job, record, { row, nowMs });
    onTaken();
    await running;
  }

  /** A run is assigned to this instance without its knowledge if the row changed before a write was resent. */
  private unnoticedRun(job: StoredJob, nowMs: number): StoredRun | undefined {
    const { replica } = this.host.membership;
    const run = job.openRuns.find((open) => open.replica === replica && !this.runs.has(open));
    if (!run || !job.isReplaced(run)) return run;
    job.apply(nowMs, { type: 'end', id: run.id, replica, outcome: 'skipped', ...REPLACED });
    return undefined;
  }
}

/** Like `Promise.all`, but rejects only when all have settled. */
async function allOf<T>(promises: readonly Promise<T>[]): Promise<T[]> {
  await Promise.allSettled(promises);
  return Promise.all(promises);
}
