import type { Clock } from '../../common/time/clock.js';
import { sleep } from '../../common/time/timeouts.js';
import { BackendError } from '../../spi/backend-error.js';

/** Returned by an attempt whose conditional write found another version. */
export const CONFLICT = Symbol('conflict');

/** Each conflict means that another process succeeded, so contention can take many attempts. */
const MAX_ATTEMPTS = 100;
const MAX_JITTER_MS = 10;

/**
 * Repeats a read-modify-write until it does not conflict. Errors are not retried: the write may have been applied.
 *
 * @param what as in "add to the counter visits"
 * @throws BackendError (`denied`) if every attempt conflicts
 */
export async function retryOnConflict<T>(
  clock: Clock,
  what: string,
  attempt: () => Promise<T | typeof CONFLICT>,
): Promise<T> {
  for (let attempts = 0; attempts < MAX_ATTEMPTS; attempts++) {
    const result = await attempt();
    if (result !== CONFLICT) return result;
    await sleep(clock, Math.random() * MAX_JITTER_MS);
  }
  throw new BackendError(
    `could not ${what}: ${MAX_ATTEMPTS} attempts conflicted with concurrent updates; nothing was changed`,
    'denied',
  );
}
