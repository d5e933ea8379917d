/** Guards the core against malformed responses and exceptions from third-party backends. */
import { BackendError } from '../../spi/backend-error.js';
import { isGrant, type Grant, type PendingClaim } from '../../spi/lock-backend.js';
import type { Failure } from '../backend-calls/outcome.js';

export function isClaimResponse(value: Partial<Grant & PendingClaim> | null | undefined): boolean {
  if (typeof value !== 'object' || value === null) return false;
  if ('fence' in value)
    return (
      typeof value.fence === 'bigint' &&
      Number.isFinite(value.sentAtMs) &&
      typeof value.claim?.ttlMs === 'number'
    );
  return typeof value.retry === 'function' && typeof value.onHint === 'function' && Boolean(value.busy);
}

export const INVALID_RESPONSE: Failure = {
  ok: false,
  certainty: 'unknown',
  error: new BackendError('the lock backend returned neither a grant nor a queue entry', 'unknown'),
};

/** A grant timed by another clock might never expire by ours. */
export const FUTURE_GRANT: Failure = {
  ok: false,
  certainty: 'unknown',
  error: new BackendError(
    "the lock backend returned a grant whose sentAtMs is in the future; read it from the context's clock before sending the request",
    'unknown',
  ),
};

/** Returns the grant that a notification delivered. Anything else is ignored, and the caller retries on the server. */
export function takeDeliveredGrant(place: PendingClaim): Grant | undefined {
  try {
    const grant = place.takeOver?.();
    return grant && isClaimResponse(grant) && isGrant(grant) ? grant : undefined;
  } catch {
    return undefined;
  }
}

export function stopNotifications(place: PendingClaim): void {
  try {
    place.leave?.();
  } catch {
    // The `abandon` that follows also ends the notifications.
  }
}
