/**
 * Jobs whose schedule and payload are stored on the lock server, and that any instance with the handler runs.
 *
 * A job is one row with its definition, next tick and history, indexed by the time at which it next needs attention.
 * Every change is a conditional write of that row, so index and history cannot disagree, and no instance holds
 * anything for an idle job. The price is that each run rewrites the row twice, which is why payloads are small.
 *
 * This class defines, finds and lists them; `HandlerWorker` runs them.
 */
import { Batcher } from '../../common/async/batcher.js';
import { LockConfigurationError, LockError, quote, show } from '../../common/errors/errors.js';
import { assertKnownKeys } from '../../common/input/option-checks.js';
import { optionNames } from '../../common/input/option-names.js';
import type { ServerAccess } from '../../core/server/server-access.js';
import type { JobSchedule } from '../definitions/job-schedule.js';
import type { JobHandle } from '../records/job-handle.js';
import type { JobLogClient } from '../records/job-log-client.js';
import { infoOf, type JobInfo } from '../records/job-views.js';
import { droppedFailures, postFailure, retriedFailuresOf } from '../records/dropped-retries.js';
import { ADDRESS_LABEL, HANDLER_LABEL, HEARTBEAT_MS } from '../records/membership.js';
import type { UnreportedFailure } from '../records/state/unreported-state.js';
import type { CronTicks } from '../schedule/cron-ticks.js';
import { patternToStore } from '../schedule/pattern-review.js';
import { overrideSchedule } from './job-change.js';
import { ScheduleClient, type Edit, type RowSnapshot } from './schedule-client.js';
import { checkHandlerName, isHandlerName, isStoredName, type StoredDefinition } from './schedule-options.js';
import type { ScheduleRow } from './schedule-store.js';
import { STORED_JOB_STATES, StoredJob, type StoredJobState } from './stored-job.js';
import { coerceOptions } from '../../common/input/option-values.js';

const FILTERS = optionNames<StoredJobFilter>({
  prefix: true,
  handler: true,
  state: true,
  after: true,
  limit: true,
});
const MAX_PAGE_SIZE = 1_000;

/** A stored job. */
export interface StoredJobInfo extends JobInfo {
  readonly handler: string;
  readonly state: StoredJobState;
  readonly data: unknown;
}

/** Selects a page of stored jobs. */
export interface StoredJobFilter {
  /** The start of their names. */
  readonly prefix?: string | undefined;
  readonly handler?: string | undefined;
  /** Default: any but `finished`. */
  readonly state?: StoredJobState | undefined;
  /** The `next` of the previous page. */
  readonly after?: string | undefined;
  /** 1 to 1,000; default 100. */
  readonly limit?: number | undefined;
}

/** Stored jobs in the order of their names. */
export interface StoredJobPage {
  readonly jobs: readonly StoredJobInfo[];
  /** The `after` of the next page; undefined at the end. */
  readonly next: string | undefined;
}

type Change = (job: StoredJob, nowMs: number) => void;

/** The job handlers of this process. */
export interface LocalHandlers {
  has(handler: string): boolean;
  wake(handler: string): void;
  report(failure: UnreportedFailure): void;
}

export class StoredJobs {
  readonly client: ScheduleClient;
  private readonly announcements = new Batcher<undefined, undefined>({
    send: async (batch) => {
      if (!this.logs.changes.hasStoredJobs) await this.logs.addChange({ type: 'stored' });
      return batch;
    },
  });
  private readonly wakeUps = new Batcher<string, undefined>({
    send: async (handlers) => {
      // only a hint: the workers find the row at their next poll
      await this.notify(new Set(handlers)).catch(() => undefined);
      return handlers.map(() => undefined);
    },
  });

  /** The unsent wake-ups for changes from the outbox. Readers do not wait for them. */
  private readonly relayedWakeUps = new Set<Promise<unknown>>();

  constructor(
    access: ServerAccess,
    private readonly logs: JobLogClient,
    private readonly times: CronTicks,
    private readonly local?: LocalHandlers,
  ) {
    this.client = new ScheduleClient(access, times, {
      onReplaced: (before, row) => this.reportDroppedRetries(before, row),
      onRelayed: (row, nowMs) => {
        const waking: Promise<unknown> = this.wake(row, nowMs).then(() => this.relayedWakeUps.delete(waking));
        this.relayedWakeUps.add(waking);
      },
    });
  }

  /** Applies the committed changes in the outbox, and wakes the workers of their jobs. */
  async applyCommitted(): Promise<void> {
    await this.client.applyCommitted();
    await Promise.all(this.relayedWakeUps);
  }

  /** Lets all processes know that there are stored jobs to look for. */
  async announce(): Promise<void> {
    if (!this.logs.changes.hasStoredJobs) await this.announcements.add(undefined);
  }

  /** @returns whether the job was created or changed */
  async schedule(name: string, definition: StoredDefinition, { replaces = true } = {}): Promise<boolean> {
    await this.announce();
    const { row, value } = await this.update(name, ({ row: before, nowMs }) => {
      if (before && !replaces) return { row: undefined, value: nowMs };
      const job = new StoredJob(name, before ?? definition, this.times);
      return { row: job.define(definition, nowMs) ? job.toRow(nowMs) : undefined, value: nowMs };
    });
    await this.wake(row, value);
    return row !== undefined;
  }

  /** The patterns that a job has now; none if it does not exist. */
  async currentPatterns(name: string): Promise<readonly string[]> {
    const { row } = await this.client.read(name);
    return row ? patternsOf(this.client.jobOf(row)) : [];
  }

  /** Whether it is the name of a stored job, or of a handler that a job or a live instance has. */
  async isNameInUse(name: string): Promise<boolean> {
    await this.logs.readInstances();
    if (this.instancesOf(name).length > 0) return true;
    if (!this.logs.changes.hasStoredJobs) return false;
    if (await this.find(name)) return true;
    return isHandlerName(name) && (await this.list({ handler: name, limit: 1 })).jobs.length > 0;
  }

  /** @param check called with the current job as part of each write; it throws to prevent the write */
  async find(
    name: string,
    check: (job: StoredJob) => void = () => undefined,
  ): Promise<JobHandle | undefined> {
    const { row } = isStoredName(name) ? await this.client.read(name) : {};
    if (!row) return undefined;
    const { history, output } = this.client.jobOf(row);
    const changeIfAllowed = (change: Change): Promise<StoredJob> =>
      this.change(name, (job, nowMs) => {
        check(job);
        change(job, nowMs);
      });
    return {
      name,
      state: history,
      hasInstance: this.instancesOf(row.handler).length > 0,
      add: async (entry) => (await changeIfAllowed((job, nowMs) => job.apply(nowMs, entry))).history,
      readOutput: async () => output,
      stored: {
        reschedule: async (schedule, by) => void (await changeIfAllowed(rescheduling(schedule, by))),
        remove: async () => {
          await this.update(name, ({ row: current }) => {
            if (current) check(this.client.jobOf(current));
            return { row: current && null, value: undefined };
          });
        },
      },
    };
  }

  /** @throws LockConfigurationError if the filter is invalid */
  async list(filter: StoredJobFilter = {}): Promise<StoredJobPage> {
    const { prefix = '', handler, state, after, limit } = checked(filter);
    const states = state === undefined ? STORED_JOB_STATES.filter((one) => one !== 'finished') : [state];
    await this.logs.readInstances();
    const jobs: StoredJobInfo[] = [];
    let next = after;
    if (!this.logs.changes.hasStoredJobs) return { jobs, next: undefined };
    do {
      const rest = { prefix, handler, states, after: next, limit: limit - jobs.length };
      const page = await this.client.ask('list the stored jobs', (store) => store.list(rest));
      jobs.push(...page.rows.flatMap((row) => this.infoOf(this.client.jobOf(row))));
      ({ next } = page);
    } while (next !== undefined && jobs.length < limit);
    return { jobs, next };
  }

  /** The live instances that have a handler, as last read. */
  instancesOf(handler: string): readonly string[] {
    return this.logs.replicas.withJob(HANDLER_LABEL + handler, this.logs.nowMs);
  }

  /** Wakes the workers of a row that is due before their next poll. Never rejects. */
  async wake(row: ScheduleRow | null | undefined, nowMs: number): Promise<void> {
    if (!row || (row.dueMs ?? Infinity) > nowMs + 2 * HEARTBEAT_MS) return;
    this.local?.wake(row.handler);
    await this.wakeUps.add(row.handler);
  }

  /** Changes an existing job atomically. `change` is repeated after a conflict. */
  async change(name: string, change: Change): Promise<StoredJob> {
    const { row, value } = await this.update(name, ({ row: before, nowMs }) => {
      if (!before)
        throw new LockError(`The job ${quote(name)} has just been removed.`, { code: 'JOB_NOT_FOUND' });
      const job = this.client.jobOf(before);
      change(job, nowMs);
      return { row: job.toRow(nowMs), value: { job, nowMs } };
    });
    await this.wake(row, value.nowMs);
    return value.job;
  }

  private update<T>(name: string, edit: (snapshot: RowSnapshot) => Edit<T>): Promise<Edit<T>> {
    return this.client.update(name, edit, { expires: true });
  }

  /** Every write of a row ends here, so no change can drop a retry unnoticed. Never rejects. */
  private async reportDroppedRetries(before: ScheduleRow, row: ScheduleRow | undefined): Promise<void> {
    // spares most writes the parsing of two rows
    if (!before.text.includes('"cause":"retry"')) return;
    const { name, history, output, definition } = this.client.jobOf(before);
    const stored = { handler: definition.handler, data: definition.data };
    for (const run of droppedFailures(retriedFailuresOf(history), row && this.client.jobOf(row).history)) {
      const failure = { job: name, run, stack: output.of(run.id)?.stack, stored };
      if (this.local?.has(stored.handler)) this.local.report(failure);
      else await postFailure(this.logs, failure);
    }
  }

  private async notify(handlers: ReadonlySet<string>): Promise<void> {
    const notifications = await this.client.notifications();
    if (!notifications) return;
    await this.logs.readInstances();
    const instances = new Set([...handlers].flatMap((handler) => this.instancesOf(handler)));
    const addresses = [...instances].flatMap((replica) =>
      this.logs.replicas.labelsOf(replica, ADDRESS_LABEL),
    );
    if (addresses.length > 0)
      await this.client.ask('wake the job handlers', () => notifications.notify(addresses));
  }

  private infoOf(job: StoredJob): StoredJobInfo[] {
    const { handler, data } = job.definition;
    const nextMs = job.history.data.paused ? undefined : job.nextMs;
    return infoOf(job.history, this.logs.replicas, this.logs.nowMs).map((info) => ({
      ...info,
      nextTick: nextMs === undefined ? undefined : new Date(nextMs),
      replicas: this.instancesOf(handler),
      handler,
      state: job.state,
      data: data === undefined ? undefined : (JSON.parse(data) as unknown),
    }));
  }
}

function rescheduling(schedule: JobSchedule | null, by: string): Change {
  return (job, nowMs) => {
    const toStore = schedule && {
      ...schedule,
      cron: patternToStore(job.name, schedule.cron, patternsOf(job)),
    };
    overrideSchedule(job, toStore, by, nowMs);
  };
}

/** That of its definition, and that of an override. */
function patternsOf({ definition, plan }: StoredJob): readonly string[] {
  return [definition.schedule.pattern, plan.pattern];
}

function checked(filter: StoredJobFilter): StoredJobFilter & { readonly limit: number } {
  assertKnownKeys('option of schedules', filter, FILTERS);
  const { prefix = '', handler, state, after } = filter;
  // only the limit, because `prefix` is part of a job's name here
  const { limit = 100 } = coerceOptions(filter);
  const refuse = (option: string, value: unknown, expected: string): never => {
    throw new LockConfigurationError(`${option} is ${show(value)}; expected ${expected}.`);
  };
  if (prefix !== '' && !isStoredName(prefix)) refuse('prefix', prefix, 'the start of a job name');
  if (handler !== undefined) checkHandlerName(handler, 'handler');
  if (state !== undefined && !STORED_JOB_STATES.includes(state))
    refuse('state', state, `one of ${STORED_JOB_STATES.join(', ')}`);
  if (after !== undefined && !isStoredName(after)) refuse('after', after, 'the next of the previous page');
  if (!Number.isInteger(limit) || limit < 1 || limit > MAX_PAGE_SIZE)
    refuse('limit', limit, `an integer from 1 to ${MAX_PAGE_SIZE}`);
  return { ...filter, limit };
}
