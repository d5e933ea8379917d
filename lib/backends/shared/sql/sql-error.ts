/** Converts SQL driver errors into descriptive `BackendError`s. */
import { BackendError } from '../../../spi/backend-error.js';
import { REMEDIES, unreachableRemedy, type RemedyCode } from '../connection/remedies.js';
import { closedClient } from '../connection/closed-client.js';
import type { SqlKind } from '../../../storage/sql/dialect.js';
import {
  BLOCKED_REFUSAL,
  SERVER_REFUSALS,
  TRANSIENT_REFUSALS,
} from '../../../storage/sql/rejection-reasons.js';
import { loginProblemOf, PASSWORD_FUNCTION_FAILED } from './login-error.js';

const CREATE_SCHEMA_REMEDY = `create it, or ${REMEDIES.SQL_SCHEMA_MISSING}`;

/** The reasons for which a database rejects a statement, with their remedies. */
export const REFUSALS = {
  ...TRANSIENT_REFUSALS,
  ...SERVER_REFUSALS,
  busyRow: BLOCKED_REFUSAL,
  cancelled: 'the statement was cancelled, or took longer than the statement_timeout',
  conflict: 'it repeatedly conflicted with another transaction',
  database: 'there is no such database',
  isolation:
    'the default isolation level is not READ COMMITTED: pass a URL so that the locks use their own connections',
  old: 'its version is too old',
  permission: 'the user lacks a required privilege',
  pooler: 'a connection pooler lost the prepared statement',
  routines: `the lock routines are missing: ${REMEDIES.SQL_TABLES_MISSING}`,
  schema: `there is no such schema: ${CREATE_SCHEMA_REMEDY}`,
  tables: `the lock tables are missing: ${REMEDIES.SQL_TABLES_MISSING}`,
  transaction:
    'a pooled connection had a transaction open and was closed: commit or roll back before returning a connection to the pool',
} as const;

export type Refusal = keyof typeof REFUSALS;
export type RetryingCall = <T>(what: string, call: () => Promise<T>) => Promise<T>;

const MAX_ATTEMPTS = 4;
/** The refusals that may pass during startup, as in a failover or while old instances still hold their connections. */
const PASSING: ReadonlySet<string> = new Set([
  'starting',
  'offline',
  'connections',
  'readOnly',
  'conflict',
  'busyRow',
  'cancelled',
]);

const ERROR_CODES: Partial<Record<Refusal | 'other', RemedyCode>> = {
  routines: 'SQL_TABLES_MISSING',
  schema: 'SQL_SCHEMA_MISSING',
  tables: 'SQL_TABLES_MISSING',
};

/** Removes the advice to create a missing schema, table or routine from a message. */
export function withoutCreationRemedy(message: string): string {
  return message.replace(`: ${REMEDIES.SQL_TABLES_MISSING}`, '').replace(`: ${CREATE_SCHEMA_REMEDY}`, '');
}

/** No connection was available, so the statement was never sent. */
export class NotSent extends Error {
  constructor(override readonly cause: unknown) {
    super(messageOf(cause));
  }
}

/** The messages of pg and mysql2 for a closed pool. */
const POOL_CLOSED = /after calling end on the pool|^Pool is closed/;

/** Uses duck typing, because an error from another realm, as in Jest, is not an instance of `Error`. */
export function messageOf(reason: unknown): string {
  if (typeof reason !== 'object' || reason === null) return String(reason);
  // An AggregateError from a host name with several addresses.
  if ('errors' in reason && Array.isArray(reason.errors) && reason.errors.length > 0)
    return messageOf(reason.errors[0]);
  const { message, code } = reason as { readonly message?: unknown; readonly code?: unknown };
  return String(message || code);
}

/**
 * Wraps a driver error. The result is `denied` only if the server rejected the statement or it was never sent.
 *
 * @param server such as "PostgreSQL at localhost:5432"
 * @param what the operation, such as "release lock:a"
 * @param reason why the server rejected the statement, if it did so without effect
 */
function sqlError(
  server: string,
  what: string,
  cause: unknown,
  reason: Refusal | 'other' | undefined,
): BackendError {
  const message = messageOf(cause);
  // MySQL has one error for the database of a login and for the schema that a statement names.
  const refusal = reason === 'database' && !(cause instanceof NotSent) ? 'schema' : reason;
  if (cause instanceof NotSent && POOL_CLOSED.test(message)) return closedClient(server, what, cause);
  const options = { cause, code: refusal && ERROR_CODES[refusal], serverMessage: serverMessageOf(cause) };
  if (refusal !== undefined && refusal !== 'other')
    return new BackendError(
      `${server} did not ${what}: ${REFUSALS[refusal]} (${message}).`,
      'denied',
      options,
    );
  if (refusal === 'other' || cause instanceof NotSent)
    return new BackendError(`${server} did not ${what}: ${message}.`, 'denied', options);
  return new BackendError(
    `${server} did not confirm the request (${what}), so its outcome is unknown: ${message}`,
    'unknown',
    options,
  );
}

/** Returns the message if the error came from the server. */
function serverMessageOf(reason: unknown): string | undefined {
  const cause = reason instanceof NotSent ? reason.cause : reason;
  if (typeof cause !== 'object' || cause === null) return undefined;
  // These properties mark server errors in pg and mysql2.
  return 'severity' in cause || 'sqlState' in cause ? messageOf(cause) : undefined;
}

/**
 * Describes a startup failure; `unknown` if a retry may succeed. Omits the cause, to which drivers attach their
 * configuration, including the password.
 *
 * @param remedies sentences to add for the refusals whose remedy depends on the configuration
 */
export function cannotStart(
  server: string,
  cause: unknown,
  refusal: Refusal | 'other' | undefined,
  call: SqlKind,
  remedies: Partial<Record<Refusal | 'other', string>> = {},
): BackendError {
  const detail = messageOf(cause);
  // Retryable: the service that issues the password may be unreachable.
  if (detail.startsWith(PASSWORD_FUNCTION_FAILED))
    return new BackendError(`${server} cannot be used: ${detail}.`, 'unknown');
  const problem = POOL_CLOSED.test(detail)
    ? 'the supplied pool is closed: pass an open one'
    : loginProblemOf(detail, call);
  if (problem)
    return new BackendError(`${server} cannot be used: ${problem} (${detail}).`, 'denied', {
      serverMessage: serverMessageOf(cause),
    });
  const message =
    refusal === undefined
      ? `${server} cannot be reached (${detail}): ${unreachableRemedy(call, detail)}.`
      : `${server} cannot be used: ${refusal === 'other' ? detail : `${REFUSALS[refusal]} (${detail})`}.`;
  const certainty = refusal === undefined || PASSING.has(refusal) ? 'unknown' : 'denied';
  const code = refusal === undefined ? 'BACKEND_UNREACHABLE' : ERROR_CODES[refusal];
  const remedy = refusal && remedies[refusal];
  return new BackendError(remedy ? `${message} ${remedy}` : message, certainty, {
    code,
    serverMessage: serverMessageOf(cause),
  });
}

/** Returns a function that retries statements that had no effect, and describes the final error. */
export function retrying(
  server: string,
  isRetryable: (error: unknown) => boolean,
  refusalOf: (error: unknown) => Refusal | 'other' | undefined,
): RetryingCall {
  return async (what, call) => {
    for (let attempt = 1; ; attempt++) {
      try {
        return await call();
      } catch (error) {
        if (!isRetryable(error) || attempt === MAX_ATTEMPTS)
          throw sqlError(server, what, error, refusalOf(error));
      }
    }
  };
}
