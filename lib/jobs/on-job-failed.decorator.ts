/** `@OnJobFailed`: marks a method as a listener for final job failures. */
import { assertKnownKeys } from '../common/input/option-checks.js';
import { optionNames } from '../common/input/option-names.js';
import { markMethod } from '../nest/discovery/marked-method.js';
import { LockConfigurationError, show } from '../common/errors/errors.js';

export const JOB_FAILED: unique symbol = Symbol.for('nestjs-interlock.on-job-failed');
const OPTIONS = optionNames<JobListenerOptions>({ locks: true });

/** The options of `@OnJobFailed`. */
export interface JobListenerOptions {
  /** The `name` of the lock service to use. Default: the unnamed service. */
  readonly locks?: string;
}

/** Selects the jobs that a listener is called for. */
export interface JobListenerMetadata {
  readonly job: string | undefined;
  readonly locks: string | undefined;
}

/**
 * Calls a provider method after a job's last failed attempt, once, on one instance. It receives the run as
 * `JobService.runs` returns it, with `stack`, and for a stored job with `handler` and `data`. `outcome` is `failed`,
 * `timed-out`, `died`, `missed`, or `skipped` if the job named in `after` did not complete. Without job records, only
 * the first two are detected.
 *
 * Many failures in a short time are summarized in the log, but the method is still called for each of them.
 *
 * >```ts
 * >@OnJobFailed()
 * >async notify({ job, error }: JobRecord) {}
 * >```
 *
 * @param job the name of a job, of its timer as in `@Cron(…, { name })`, or of a `@JobHandler`. One that matches nothing
 *   is logged after startup. Default: all jobs
 * @throws LockConfigurationError at class definition, if an argument is invalid
 */
export function OnJobFailed(job?: string, options: JobListenerOptions = {}): MethodDecorator {
  return markMethod<JobListenerMetadata>(JOB_FAILED, '@OnJobFailed', (site) => {
    assertKnownKeys(`option of @OnJobFailed on ${site}`, options, OPTIONS);
    if (job !== undefined && (typeof job !== 'string' || job === ''))
      throw new LockConfigurationError(
        `The job of @OnJobFailed on ${site} is ${show(job)}; expected a name such as 'Reports.nightly', or no argument for all jobs.`,
      );
    return { job, locks: options.locks };
  });
}
