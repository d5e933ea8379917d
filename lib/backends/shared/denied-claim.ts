/** Errors for claims that every backend rejects. */
import { BackendError } from '../../spi/backend-error.js';
import type { Claim } from '../../spi/lock-backend.js';

export function abandoned({ key, owner }: Claim): BackendError {
  return new BackendError(
    `The request from ${owner} for "${key}" arrived after it had been abandoned.`,
    'denied',
  );
}

/** @throws BackendError if the claim requests more permits than exist */
export function assertPossible({ key, mode, take, of }: Claim): void {
  if (mode !== 'permits' || take <= of) return;
  throw new BackendError(
    `Cannot acquire ${take} of ${of} permits of "${key}"; request at most ${of}.`,
    'denied',
  );
}
