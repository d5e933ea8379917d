import { BackendError } from '../spi/backend-error.js';
import { LockUnavailableError } from '../common/errors.js';

/** Whether the server may answer in a moment. */
export function isPassing(error: unknown): boolean {
  const cause = causeOf(error);
  return cause !== undefined && cause.isFinal !== true;
}

/** What a step failed with on the server. */
export function causeOf(error: unknown): BackendError | undefined {
  const cause = error instanceof LockUnavailableError ? error.cause : undefined;
  return cause instanceof BackendError ? cause : undefined;
}
