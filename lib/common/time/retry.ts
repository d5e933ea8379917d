/** Retries idempotent server requests with exponential backoff, within a time budget. */
import { backoffMs, type BackoffPolicy } from './backoff.js';
import type { Clock } from './clock.js';
import { LockUnavailableError } from '../errors/errors.js';
import { pause } from './timeouts.js';

export interface RetryPolicy {
  readonly clock: Clock;
  readonly backoff: BackoffPolicy;
  /** No retry is scheduled this long after the first attempt began, or later. */
  readonly budgetMs: number;
  /** Ends the current delay. The first failure after it aborts is final. */
  readonly signal?: AbortSignal;
}

/** The fields that a `BackendError` and a failed outcome have in common. */
interface Failure {
  readonly certainty?: 'denied' | 'unknown';
  readonly isFinal?: boolean | undefined;
}

/** Whether the error reports a server failure that may be temporary. */
export function isRetryable(error: unknown): boolean {
  const cause = causeOf(error);
  return cause?.certainty !== undefined && cause.isFinal !== true;
}

/** Returns the first success or the last failure, which is `unknown` if any attempt may have been executed. */
export async function retryOutcome<O extends Failure & { readonly ok: boolean }>(
  { clock, backoff, budgetMs, signal }: RetryPolicy,
  attempt: () => Promise<O>,
): Promise<O> {
  const deadlineMs = clock.now() + budgetMs;
  let isUnknown = false;
  for (let retries = 0; ; retries++) {
    const outcome = await attempt();
    if (outcome.ok) return outcome;
    isUnknown ||= outcome.certainty === 'unknown';
    const delayMs = backoffMs(backoff, retries);
    if (outcome.isFinal || signal?.aborted || clock.now() + delayMs >= deadlineMs)
      return isUnknown ? { ...outcome, certainty: 'unknown' } : outcome;
    await pause(clock, delayMs, signal);
  }
}

/** Like {@link retryOutcome}, for an attempt that rejects. A later refusal does not hide an unknown outcome. */
export async function retry<T>(
  policy: RetryPolicy,
  attempt: () => Promise<T>,
  shouldRetry = isRetryable,
): Promise<T> {
  let unknown: unknown;
  const outcome = await retryOutcome(policy, async () => {
    try {
      return { ok: true, value: await attempt() } as const;
    } catch (error) {
      if (causeOf(error)?.certainty === 'unknown') unknown = error;
      return { ok: false, error, isFinal: !shouldRetry(error) } as const;
    }
  });
  if (outcome.ok) return outcome.value;
  throw unknown ?? outcome.error;
}

function causeOf(error: unknown): Failure | undefined {
  return error instanceof LockUnavailableError ? (error.cause as Failure | undefined) : undefined;
}
