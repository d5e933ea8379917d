/** The stored jobs, loaded on demand with the job records. */
import type { ServerAccess } from '../../core/server/server-access.js';
import { JobLogClient } from '../records/job-log-client.js';
import { JobRecords, type LocalJobs } from '../records/job-records.js';
import type { CronTicks } from '../schedule/cron-ticks.js';
import { StoredJobs } from './stored-jobs.js';

export { StoredJobRunner } from './stored-job-runner.js';
export { StoredJobs };

/** Queries and admin actions for jobs of every kind. */
export interface JobAdmin {
  readonly records: JobRecords;
  readonly stored: StoredJobs;
}

export function jobAdminOf(
  access: ServerAccess,
  times: CronTicks,
  {
    logs = new JobLogClient(access),
    stored = new StoredJobs(access, logs, times),
  }: { logs?: JobLogClient | undefined; stored?: StoredJobs | undefined } = {},
  local?: LocalJobs,
): JobAdmin {
  return { stored, records: new JobRecords(access, logs, local, (name) => stored.find(name), times) };
}
