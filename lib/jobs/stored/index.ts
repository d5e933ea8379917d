/** The stored jobs, loaded on demand with the job records. */
import type { ServerAccess } from '../../core/server/server-access.js';
import type { JobPlan } from '../definitions/job-plan.js';
import { JobLogClient } from '../records/job-log-client.js';
import { JobRecords } from '../records/job-records.js';
import type { CronTicks } from '../schedule/cron-ticks.js';
import { StoredJobs } from './stored-jobs.js';

export { StoredJobRunner } from './stored-job-runner.js';
export { StoredJobs };

/** Queries and admin actions for jobs of every kind. */
export interface JobAdmin {
  readonly records: JobRecords;
  readonly stored: StoredJobs;
}

/** @param localPlan returns a job's plan in this process, which may not be stored yet */
export function jobAdminOf(
  access: ServerAccess,
  times: CronTicks,
  {
    logs = new JobLogClient(access),
    stored = new StoredJobs(access, logs, times),
  }: { logs?: JobLogClient | undefined; stored?: StoredJobs | undefined } = {},
  localPlan?: (job: string) => JobPlan | undefined,
): JobAdmin {
  return { stored, records: new JobRecords(access, logs, localPlan, (name) => stored.find(name), times) };
}
