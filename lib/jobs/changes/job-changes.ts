/** Carries out the calls of `JobService` that change a job: at once, or with the commit of the caller's transaction. */
import { LockConfigurationError, LockError, quote } from '../../common/errors/errors.js';
import { nestLogSink } from '../../nest/logging/log-sink.js';
import type { JobPlan } from '../definitions/job-plan.js';
import type { JobSchedule } from '../definitions/job-schedule.js';
import type { JobRuntime } from '../job-runtime.js';
import type { JobActor } from '../records/job-records.js';
import { isRefusedOrRewritten, patternToStore } from '../schedule/pattern-review.js';
import type { JobAdmin } from '../stored/index.js';
import type { JobChange } from '../stored/job-change.js';
import { withPatternToStore, type StoredDefinition } from '../stored/schedule-options.js';
import { ChangeQueue } from './change-queue.js';
import { JobTransactions, type JoinedTransaction, type PreparedChange } from './job-transactions.js';
import { OutboxWriter } from './outbox-writer.js';

/** The arguments that all changes have. */
export interface ChangeCall {
  readonly job: string;
  readonly actor: JobActor;
  readonly joined: JoinedTransaction | undefined;
}

export class JobChanges {
  readonly queue: ChangeQueue;
  readonly transactions: JobTransactions;
  private readonly outbox: OutboxWriter;
  private readonly logger = nestLogSink('JobService');

  constructor(
    private readonly runtime: JobRuntime,
    private readonly loadAdmin: () => Promise<JobAdmin>,
  ) {
    const { context } = runtime;
    const logError = (message: string): void => this.logger.error(message);
    this.queue = new ChangeQueue(context, logError);
    this.outbox = new OutboxWriter(context, async () => (await loadAdmin()).stored);
    this.transactions = new JobTransactions(context, this.queue, this.outbox, logError);
  }

  schedule({ job, joined }: ChangeCall, written: StoredDefinition): Promise<void> {
    const prepare = async (): Promise<PreparedChange> => {
      if (this.runtime.registry.get(job))
        throw new LockConfigurationError(
          `The job ${quote(job)} cannot be stored, because this process has registered or declared it; choose another name, or remove it first.`,
        );
      await this.runtime.onSchedule(job);
      const definition = withPatternToStore(
        job,
        written,
        await this.currentPatterns(job, written.schedule.pattern),
      );
      this.runtime.patterns.check(job, definition.schedule.pattern, true);
      const write = async (): Promise<boolean> => (await this.loadAdmin()).stored.schedule(job, definition);
      return { job, method: 'schedule', write, stored: { job, type: 'schedule', definition } };
    };
    if (joined) return this.transactions.join(joined, prepare);
    return this.queue.inCallOrder(job, async () => void (await (await prepare()).write()));
  }

  reschedule(call: ChangeCall, schedule: JobSchedule | null): Promise<void> {
    const { job, actor, joined } = call;
    const { runtime } = this;
    const write = async (): Promise<void> => {
      const local = runtime.registry.get(job);
      if (local && !runtime.recordsEnabled)
        throw new LockConfigurationError(
          `${job} cannot be rescheduled, because LockModule has records: false; remove that option.`,
        );
      await (await this.loadAdmin()).records.reschedule(job, schedule, actor);
      const changed = local ?? runtime.registry.all.find(({ timerName }) => timerName === job);
      if (changed) await runtime.recording.recorder?.starter.sync(changed);
    };
    const warn = (): void => void (schedule && runtime.patterns.check(job, schedule.cron));
    if (!joined) return this.queue.inCallOrder(job, write).then(warn);
    const changing = this.transactions.join(joined, async () => {
      const { by, isStored } = await this.locate(call, joined);
      (await this.loadAdmin()).records.checkReschedule(job, schedule, isStored);
      if (!isStored) return { job, method: 'reschedule', write, stored: undefined };
      const toStore = schedule && {
        ...schedule,
        cron: patternToStore(job, schedule.cron, await this.currentPatterns(job, schedule.cron)),
      };
      return { job, method: 'reschedule', write, stored: { job, type: 'reschedule', schedule: toStore, by } };
    });
    return changing.then(warn);
  }

  remove(call: ChangeCall): Promise<void> {
    const { job, actor, joined } = call;
    const { runtime } = this;
    // kept for a retry, which no longer finds the registration
    let registered: JobPlan | undefined;
    const remove = async (throwIfOverdue?: () => void): Promise<void> => {
      const plan = runtime.registry.get(job)?.plan;
      if (runtime.unregister(job)) registered = plan;
      if (registered && runtime.whyNoRecords !== undefined) return;
      throwIfOverdue?.();
      await (await this.loadAdmin()).records.remove(job, actor, registered);
    };
    if (!joined) return this.queue.withLocalEffect(job, remove);
    const write = (): Promise<void> => remove().catch(ignoreNotFound);
    return this.join(call, joined, 'remove', write, () => ({ job, type: 'remove' }));
  }

  setPaused(call: ChangeCall, type: 'pause' | 'resume'): Promise<void> {
    const { job, actor, joined } = call;
    const write = async (): Promise<void> => (await this.loadAdmin()).records[type](job, actor);
    if (!joined) return this.queue.afterCommitted(job, write);
    return this.join(call, joined, type, write, (by) => ({ job, type, by }));
  }

  /** @returns the run ID */
  async trigger(call: ChangeCall): Promise<string> {
    const { job, actor, joined } = call;
    const write = async (tickMs?: number): Promise<string> => {
      const { records } = await this.loadAdmin();
      const id = await records.trigger(job, actor, () => this.warnOfOrphan(job), tickMs);
      void this.runtime.poll();
      return id;
    };
    if (!joined) return this.queue.afterCommitted(job, write);
    let id = '';
    await this.transactions.join(joined, async () => {
      const { by, isStored, name } = await this.locate(call, joined);
      const order = (await this.loadAdmin()).records.manualOrderNow(name, by);
      const { tickMs } = order;
      ({ id } = order);
      const stored = isStored ? ({ job, type: 'trigger', tickMs, by } as const) : undefined;
      return { job, method: 'trigger', write: () => write(tickMs), stored };
    });
    return id;
  }

  /** Call after the drain. */
  async close(): Promise<void> {
    await Promise.all([this.queue.close(), this.outbox.close()]);
  }

  private join(
    call: ChangeCall,
    joined: JoinedTransaction,
    method: string,
    write: () => Promise<unknown>,
    storedChange: (by: string) => JobChange,
  ): Promise<void> {
    return this.transactions.join(joined, async () => {
      const { by, isStored } = await this.locate(call, joined);
      return { job: call.job, method, write, stored: isStored ? storedChange(by) : undefined };
    });
  }

  /**
   * Checks the job and the actor while the caller can still roll back.
   *
   * @throws LockError if the job is unknown
   */
  private async locate(
    { job, actor }: ChangeCall,
    joined: JoinedTransaction,
  ): Promise<{ by: string; name: string; isStored: boolean }> {
    const { records } = await this.loadAdmin();
    const by = records.actorOf(actor);
    if (this.runtime.registry.get(job)) return { by, name: job, isStored: false };
    const isUnwritten = this.transactions.hasScheduled(joined, job) || this.queue.hasCommitted(job);
    if (isUnwritten) return { by, name: job, isStored: true };
    const { name, stored } = await records.open(job);
    return { by, name, isStored: stored !== undefined };
  }

  /** Reads them only if they decide what becomes of the pattern. */
  private async currentPatterns(job: string, pattern: string): Promise<readonly string[]> {
    return isRefusedOrRewritten(pattern) ? (await this.loadAdmin()).stored.currentPatterns(job) : [];
  }

  private warnOfOrphan(job: string): void {
    if (this.runtime.registry.get(job)) return;
    this.logger.warn(
      `No live instance has the job ${job}, so the triggered run is pending until one starts. Cancel it if the job was removed.`,
    );
  }
}

/** For a removal that may be repeated. */
export function ignoreNotFound(error: unknown): void {
  if (!(error instanceof LockError) || error.code !== 'JOB_NOT_FOUND') throw error;
}
