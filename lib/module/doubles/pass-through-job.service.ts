import { errorMessage, LockError, quote } from '../../common/errors/errors.js';
import { Lazy } from '../../common/async/lazy.js';
import type { JobChangeOptions } from '../../jobs/changes/change-options.js';
import type { JobDefinition } from '../../jobs/definitions/job-definition.js';
import {
  registeredJob,
  type JobHandler,
  type RegisterJobOptions,
} from '../../jobs/definitions/registered-job.js';
import type { JobActor, JobRunsOptions } from '../../jobs/records/job-records.js';
import type { JobRecord, JobRunDetails } from '../../jobs/records/job-views.js';
import { currentRunScope, type RunScope } from '../../jobs/run-scope.js';
import { InertJobService } from './inert-job.service.js';
import type { TriggeredJob, TriggeredRuns } from './triggered-runs.js';
import { coerceOptions } from '../../common/input/option-values.js';

const DEFAULT_RUNS = 20;

/** Starts no job by itself, and runs a triggered one before `trigger` resolves, so that a test need not wait. */
export class PassThroughJobService extends InertJobService {
  private readonly registered = new Map<string, JobDefinition>();
  /** Loaded on demand like the real records, because every application loads this class. */
  private readonly triggered = new Lazy<TriggeredRuns>(async () => {
    const { TriggeredRuns: Runs } = await import('./triggered-runs.js');
    return new Runs(this.runtime);
  });

  override async register(name: string, options: RegisterJobOptions, handler: JobHandler): Promise<void> {
    this.registered.set(
      name,
      registeredJob((call) => this.runtime.runTick(call), name, coerceOptions(options), handler),
    );
  }

  override async remove(name: string, options?: JobChangeOptions): Promise<void> {
    this.registered.delete(name);
    await super.remove(name, options);
  }

  override async trigger(name: string, options: JobChangeOptions = {}): Promise<string> {
    if (this.runtime.whyNoRecords !== undefined) return super.trigger(name, options);
    const transaction = this.callOf('trigger', name, options).joined?.tracked;
    const runs = await this.triggered.get();
    const job = await this.resolve(name);
    const order = runs.request(job, options.by ?? this.runtime.context.identity);
    const run = async (): Promise<void> => runs.run(await this.find(job), order);
    if (!transaction) await run();
    // not awaited, because the job may need a lock of the transaction
    else transaction.onOutcome((outcome) => void (outcome === 'committed' && run().catch(this.warn)));
    return order.id;
  }

  override async rerun(id: string, actor: JobActor = {}): Promise<string> {
    const runs = await this.triggered.get();
    const record = runs.find(id);
    if (!record) return super.rerun(id, actor);
    const order = runs.repetitionOf(record, actor.by ?? this.runtime.context.identity);
    if (!order)
      throw new LockError(`${quote(id)} cannot be rerun: its tick has already succeeded.`, {
        code: 'JOB_RERUN_REFUSED',
      });
    await runs.run(await this.find(record.job), order);
    return order.id;
  }

  override async runs(name: string, options?: JobRunsOptions): Promise<readonly JobRecord[]> {
    const job = await this.resolve(name);
    const records = (await this.triggered.get()).of(job);
    const isLocal = records.length > 0 || this.localJob(job) !== undefined;
    return isLocal ? records.slice(0, options?.limit ?? DEFAULT_RUNS) : super.runs(job, options);
  }

  override async run(id: string): Promise<JobRunDetails | undefined> {
    return (await this.triggered.get()).find(id) ?? super.run(id);
  }

  private readonly warn = (error: unknown): void => this.runtime.context.log.warn(errorMessage(error));

  /** Turns the name of a timer into that of its job, as the real service does. */
  private async resolve(name: string): Promise<string> {
    if (this.localJob(name) || this.runtime.registry.withTimer(name).length === 0) return name;
    return (await (await this.loadAdmin()).records.open(name)).name;
  }

  private localJob(name: string): JobDefinition | undefined {
    return this.runtime.registry.get(name) ?? this.registered.get(name);
  }

  /** @throws LockError if the testing module lacks the job or its handler */
  private async find(name: string): Promise<TriggeredJob> {
    const job = this.localJob(name);
    if (job) return { job, call: () => job.call() };
    const { stored } = await this.loadAdmin();
    if (!(await stored.find(name)))
      throw new LockError(
        `Pass-through locks know no job ${quote(name)}. A decorated job needs ScheduleModule.forRoot() and app.init(), and must not be disabled; any other must be registered or scheduled first.`,
        { code: 'JOB_NOT_FOUND' },
      );
    const { plan, definition } = await stored.change(name, () => undefined);
    const handler = this.runtime.findHandlers().find((one) => one.name === definition.handler);
    if (!handler)
      throw new LockError(
        `No provider has @JobHandler(${quote(definition.handler)}); add its class to the testing module.`,
        { code: 'JOB_NO_REPLICA' },
      );
    const parse = (): unknown => (definition.data === undefined ? undefined : JSON.parse(definition.data));
    const sites = new Set([handler.site]);
    return {
      job: { name, plan, policy: definition.policy, sites, isOncePerTick: true, skipsWhileBusy: false },
      call: async () =>
        (await handler.call({ ...(currentRunScope() as RunScope).run, name, data: parse() })).result,
      stored: { handler: handler.name, data: parse() },
    };
  }
}
