/** The changes to a stored job that can wait in the outbox until a transaction has committed. */
import { systemZone } from '../definitions/job-plan.js';
import type { JobSchedule } from '../definitions/job-schedule.js';
import { dropsBeforeResume, manualOrder } from '../records/job-records.js';
import type { CronTicks } from '../schedule/cron-ticks.js';
import type { StoredDefinition } from './schedule-options.js';
import type { ScheduleRow } from './schedule-store.js';
import { StoredJob } from './stored-job.js';

/** Stored as JSON, in format 1 of the outbox. The arguments have been validated. */
export type JobChange = { readonly job: string } & (
  | { readonly type: 'schedule'; readonly definition: StoredDefinition }
  | { readonly type: 'remove' }
  | { readonly type: 'reschedule'; readonly schedule: JobSchedule | null; readonly by: string }
  | { readonly type: 'pause' | 'resume'; readonly by: string }
  | { readonly type: 'trigger'; readonly tickMs: number; readonly by: string }
);

/**
 * Returns the row after a change; undefined if the job no longer exists.
 *
 * @throws Error if the change needs a job and there is none
 */
export function rowAfter(
  before: ScheduleRow | undefined,
  change: JobChange,
  nowMs: number,
  times: CronTicks,
): ScheduleRow | undefined {
  if (change.type === 'remove') return undefined;
  if (change.type === 'schedule') {
    const job = new StoredJob(change.job, before ?? change.definition, times);
    return job.define(change.definition, nowMs) ? job.toRow(nowMs) : before;
  }
  if (!before) throw new Error('the job has been removed');
  const job = new StoredJob(change.job, before, times);
  switch (change.type) {
    case 'reschedule':
      overrideSchedule(job, change.schedule, change.by, nowMs);
      break;
    case 'pause':
      job.apply(nowMs, { type: 'pause', by: change.by });
      break;
    case 'resume':
      for (const entry of dropsBeforeResume(job.history, nowMs)) job.apply(nowMs, entry);
      job.apply(nowMs, { type: 'resume', by: change.by });
      break;
    case 'trigger':
      job.apply(nowMs, { type: 'order', order: manualOrder(change.job, change.tickMs, change.by) });
      break;
  }
  return job.toRow(nowMs);
}

/** Without a zone, the job keeps its own. */
export function overrideSchedule(
  job: StoredJob,
  schedule: JobSchedule | null,
  by: string,
  nowMs: number,
): void {
  if (schedule === null) return job.override(undefined, nowMs);
  const { cron: pattern, timeZone = job.plan.timeZone } = schedule;
  const zone = timeZone === undefined ? { systemZone: job.plan.systemZone ?? systemZone() } : { timeZone };
  job.override({ pattern, ...zone, by }, nowMs);
}
