import { activeTransactions } from '../../core/boundaries/transaction-tracking.js';
import type { JobChangeOptions } from '../../jobs/changes/change-options.js';
import { ignoreNotFound } from '../../jobs/changes/job-changes.js';
import type { JoinedTransaction } from '../../jobs/changes/job-transactions.js';
import { JobService } from '../../jobs/job.service.js';
import {
  registeredJob,
  type JobHandler,
  type RegisterJobOptions,
} from '../../jobs/definitions/registered-job.js';
import { storedDefinitionOf, type ScheduleOptions } from '../../jobs/stored/schedule-options.js';
import type { JobSchedule } from '../../jobs/definitions/job-schedule.js';
import { coerceOptions } from '../../common/input/option-values.js';

/**
 * The test double of `JobService` beside mocked locks, and the base of the one for pass-through locks. It runs
 * nothing. If the locks have a server, stored jobs are kept there, so that a test can list them.
 */
export class InertJobService extends JobService {
  /** Includes the jobs whose transaction has not committed yet. */
  private readonly scheduled = new Set<string>();

  /** Validates the arguments as the real service does. */
  override async register(name: string, options: RegisterJobOptions, handler: JobHandler): Promise<void> {
    registeredJob((call) => this.runtime.runTick(call), name, coerceOptions(options), handler);
  }

  override async schedule(name: string, options: ScheduleOptions): Promise<void> {
    if (this.runtime.whyNoRecords !== undefined)
      return void storedDefinitionOf(name, options, this.runtime.times);
    this.scheduled.add(name);
    await super.schedule(name, options);
  }

  override async reschedule(
    name: string,
    schedule: JobSchedule | null,
    options?: JobChangeOptions,
  ): Promise<void> {
    if (await this.isStored(name)) await super.reschedule(name, schedule, options).catch(ignoreNotFound);
  }

  override async remove(name: string, options?: JobChangeOptions): Promise<void> {
    if (await this.isStored(name)) await super.remove(name, options).catch(ignoreNotFound);
  }

  override async onApplicationBootstrap(): Promise<void> {}

  /** A mocked database has no tracked transactions, so its changes are made at once. */
  protected override transactionOf(
    method: string,
    job: string,
    option: unknown,
  ): JoinedTransaction | undefined {
    if (option === true && activeTransactions().length === 0) return undefined;
    const joined = super.transactionOf(method, job, option);
    return joined?.tracked && joined;
  }

  private async isStored(name: string): Promise<boolean> {
    if (this.runtime.whyNoRecords !== undefined) return false;
    return this.scheduled.has(name) || (await (await this.loadAdmin()).stored.find(name)) !== undefined;
  }
}
