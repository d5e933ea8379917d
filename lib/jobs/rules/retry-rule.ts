/** Decides whether a run is repeated. Each function returns the delay before the next attempt, if there is one. */
import { backoffMs, withJitter } from '../../common/time/backoff.js';
import type { JobPolicy } from '../definitions/job-definition.js';

/** Bounds `onCrash: 'retry'`, because the job itself may be what crashes its instances. */
const MAX_CRASH_RETRIES = 10;

interface Attempt {
  readonly attempt: number;
  /** A cancelled run is never repeated. */
  readonly isCancelled: boolean;
}

export function retryAfterFailure(
  { retry }: JobPolicy,
  { attempt, isCancelled }: Attempt,
): number | undefined {
  if (!retry || isCancelled || attempt > retry.times) return undefined;
  const { backoffMs: initialMs, maxBackoffMs: maxMs } = retry;
  return maxMs === undefined
    ? initialMs
    : Math.round(withJitter(backoffMs({ initialMs, maxMs }, attempt - 1)));
}

/** For a run whose instance has crashed, shut down or lost the run's lock. */
export function retryAfterCrash(policy: JobPolicy, run: Attempt): number | undefined {
  if (policy.repeatsForMs === undefined) return retryAfterFailure(policy, run);
  return !run.isCancelled && run.attempt <= MAX_CRASH_RETRIES ? 0 : undefined;
}
