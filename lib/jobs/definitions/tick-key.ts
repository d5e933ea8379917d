import type { RunRequest } from './run-request.js';

/** Returns the lock that keeps the runs of a job from overlapping. */
export function overlapKey(job: string): string {
  return `tick:${job}/overlap`;
}

/**
 * Returns the lock key of a run, with a readable date. Retries, manual runs and dependent runs have their own keys; a
 * catch-up run uses that of its tick.
 */
export function tickKey(
  job: string,
  tickMs: number | undefined,
  order?: Pick<RunRequest, 'attempt' | 'cause'>,
): string {
  const tick = tickMs === undefined ? '' : `:${new Date(tickMs).toISOString().replace('.000', '')}`;
  const { attempt = 1, cause } = order ?? {};
  const own = cause === 'manual' || cause === 'after' ? `/${cause}` : '';
  return `tick:${job}${tick}${attempt > 1 ? `/${attempt}` : own}`;
}

/**
 * Returns the run as {@link tickKey} must see it. For a job with `after`, the lock of a tick only means that an instance
 * has queued the tick, so its catch-up run takes the key of a dependent run.
 */
export function claimedAs(order: RunRequest, after: string | undefined): RunRequest {
  return after !== undefined && order.cause === 'misfire' ? { ...order, cause: 'after' } : order;
}
