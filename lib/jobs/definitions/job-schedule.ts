/** Validates the schedules passed to `register` and `reschedule`. */
import { LockConfigurationError, show } from '../../common/errors/errors.js';

const MAX_PATTERN_LENGTH = 500;

/** A schedule set at run time. */
export interface JobSchedule {
  /** A cron expression, as for `@Cron`. */
  readonly cron: string;
  /** An IANA time zone. Default: the system's for `register`, the job's current one for `reschedule`. */
  readonly timeZone?: string | undefined;
}

/** @throws LockConfigurationError if a part has the wrong type */
export function checkSchedule(job: string, schedule: JobSchedule): void {
  const { cron, timeZone } = Object(schedule) as Partial<JobSchedule>;
  if (typeof cron !== 'string' || cron.length > MAX_PATTERN_LENGTH)
    throw new LockConfigurationError(
      `cron of ${job} is ${show(cron)}; expected a cron expression such as '0 3 * * *'.`,
    );
  if (timeZone !== undefined && (typeof timeZone !== 'string' || timeZone === ''))
    throw new LockConfigurationError(
      `timeZone of ${job} is ${show(timeZone)}; expected a name such as 'Europe/Berlin'.`,
    );
}
