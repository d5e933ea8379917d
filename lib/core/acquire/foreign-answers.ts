import { BackendError } from '../../spi/backend-error.js';
import { isGrant, type Grant, type Place } from '../../spi/lock-backend.js';
import type { Failure } from '../outcome.js';

/** Backends may be anybody's, so what they answer is looked at before it is believed. */
export function isAnswer(value: Partial<Grant & Place> | null | undefined): boolean {
  if (typeof value !== 'object' || value === null) return false;
  if ('fence' in value)
    return (
      typeof value.fence === 'bigint' &&
      Number.isFinite(value.sentAtMs) &&
      typeof value.claim?.ttlMs === 'number'
    );
  return typeof value.retry === 'function' && typeof value.onHint === 'function' && Boolean(value.busy);
}

export const NO_ANSWER: Failure = {
  ok: false,
  certainty: 'unknown',
  error: new BackendError('the lock backend returned neither a grant nor a queue entry', 'unknown'),
};

/** Its end would never come by ours. */
export const OTHER_CLOCK: Failure = {
  ok: false,
  certainty: 'unknown',
  error: new BackendError(
    "the lock backend returned a grant whose sentAtMs is in the future; read it from the context's clock before sending the request",
    'unknown',
  ),
};

/** What came with a hint. Whatever is no grant is nothing, and the server is asked. */
export function handedOver(place: Place): Grant | undefined {
  try {
    const grant = place.takeOver?.();
    return grant && isAnswer(grant) && isGrant(grant) ? grant : undefined;
  } catch {
    return undefined;
  }
}

/** One that throws has nothing to say. */
export function leave(place: Place): void {
  try {
    place.leave?.();
  } catch {
    // the abandonment says the same
  }
}
