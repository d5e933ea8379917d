import { BackendError } from '../spi/backend-error.js';
import { LockError } from '../common/errors.js';

/** Whether a step that failed by this is of no use to repeat, as when the locks are shut down. */
export function isHopeless(error: unknown): boolean {
  const cause = error instanceof LockError ? error.cause : undefined;
  return !(cause instanceof BackendError) || cause.isFinal === true;
}
