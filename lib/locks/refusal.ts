/** The default response to each lock error. */
import { HttpStatus } from '@nestjs/common';
import {
  LockDuplicateError,
  LockLostError,
  LockTimeoutError,
  LockUnavailableError,
  NotLeaderError,
  type LockError,
} from '../common/errors/errors.js';
import { StaleFenceError } from '../core/lease/fence-guard.js';
import { isInvalidInput } from '../nest/handlers/invalid-input.js';
import { nestLogSink } from '../nest/logging/log-sink.js';

/** A response that is safe for clients: no keys, server details or stack traces. */
export interface Refusal {
  readonly statusCode: number;
  readonly error: string;
  /** The `code` of the error, such as `LOCK_TIMEOUT`. */
  readonly code?: string;
  readonly message: string;
  readonly retryAfterSeconds?: number;
  /** The leader's advertised address. */
  readonly leader?: string;
}

export function refusalFor(error: LockError): Refusal {
  const isDuplicate = error instanceof LockDuplicateError;
  if (isDuplicate || error instanceof LockTimeoutError) {
    return {
      statusCode: HttpStatus.CONFLICT,
      error: error.name,
      code: error.code,
      message: isDuplicate ? 'This has already been done.' : 'This is in use right now; try again.',
    };
  }
  if (isInvalidInput(error)) {
    return {
      statusCode: HttpStatus.BAD_REQUEST,
      error: error.name,
      code: error.code,
      message: 'A required value is missing or invalid.',
    };
  }
  const isRetryable = [LockUnavailableError, LockLostError, StaleFenceError, NotLeaderError].some(
    (kind) => error instanceof kind,
  );
  if (isRetryable) {
    return {
      statusCode: HttpStatus.SERVICE_UNAVAILABLE,
      error: error.name,
      code: error.code,
      message: 'This cannot be done right now; try again soon.',
      retryAfterSeconds: 1,
      ...addressOf(error),
    };
  }
  return {
    statusCode: HttpStatus.INTERNAL_SERVER_ERROR,
    error: error.name,
    code: error.code,
    message: 'Internal server error',
  };
}

/** A response with status 500 hides a mistake of the application, so its error is logged. Returns whether it was. */
export function logIfInternal({ statusCode }: Refusal, error: LockError): boolean {
  if (statusCode !== HttpStatus.INTERNAL_SERVER_ERROR) return false;
  nestLogSink('LockExceptionFilter').error(error.message, error.stack);
  return true;
}

/** Exposes only the address that the leader advertises. */
function addressOf(error: LockError): { leader?: string } {
  const address = error instanceof NotLeaderError ? error.leader?.address : undefined;
  return address === undefined ? {} : { leader: address };
}
