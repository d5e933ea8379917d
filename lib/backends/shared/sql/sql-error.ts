import { BackendError } from '../../../spi/backend-error.js';
import { addressOption, REMEDIES, type RemedyCode } from '../connection/remedies.js';
import { closedClient } from '../connection/closed-client.js';
import { loginProblemOf } from './login-error.js';

/** Why a database did not do it, and what to do about that. */
export const REFUSALS = {
  busyRow: 'another transaction has locked the row of the lock: end that transaction',
  cancelled: 'the statement was cancelled, or took longer than the statement_timeout',
  conflict: 'it repeatedly conflicted with another transaction',
  connections: 'it has reached its connection limit: raise the limit, or reduce the pool sizes',
  database: 'there is no such database',
  full: 'it has no space or memory left',
  isolation:
    'the default isolation level is not READ COMMITTED: pass a URL so that the locks use their own connections',
  old: 'its version is too old',
  password: 'the user name or the password is wrong',
  permission: 'the user lacks a required privilege',
  pooler: 'a connection pooler lost the prepared statement',
  readOnly: 'it is read-only, possibly a replica: connect to the primary',
  schema: `there is no such schema: create it, or ${REMEDIES.SQL_SCHEMA_MISSING}`,
  starting: 'it is starting up or shutting down',
  tables: `the lock tables are missing: ${REMEDIES.SQL_TABLES_MISSING}`,
  transaction:
    'a pooled connection had a transaction open and was closed: commit or roll back before returning a connection to the pool',
} as const;

export type Refusal = keyof typeof REFUSALS;

const ERROR_CODES: Partial<Record<Refusal | 'other', RemedyCode>> = {
  schema: 'SQL_SCHEMA_MISSING',
  tables: 'SQL_TABLES_MISSING',
};

/** Nothing was sent, because there is no connection to send it over. */
export class NotSent extends Error {
  constructor(override readonly cause: unknown) {
    super(messageOf(cause));
  }
}

/** What pg and mysql2 say of a pool that has been ended. */
const ENDED = /after calling end on the pool|^Pool is closed/;

/** By its shape: an error of another realm, as in Jest, is no instance of our `Error`. */
export function messageOf(reason: unknown): string {
  if (typeof reason !== 'object' || reason === null) return String(reason);
  // what comes of several addresses of one name
  if ('errors' in reason && Array.isArray(reason.errors) && reason.errors.length > 0)
    return messageOf(reason.errors[0]);
  const { message, code } = reason as { readonly message?: unknown; readonly code?: unknown };
  return String(message || code);
}

/**
 * Turns what the client rejected with into a sentence. It is `denied` only when the server said so, or when nothing was
 * written.
 *
 * @param server its name and where it is, as in "PostgreSQL at localhost:5432"
 * @param what what was attempted, as in "release lock:a"
 * @param refusal why, when the server said so and nothing was done
 */
export function sqlError(
  server: string,
  what: string,
  cause: unknown,
  refusal: Refusal | 'other' | undefined,
): BackendError {
  const message = messageOf(cause);
  if (cause instanceof NotSent && ENDED.test(message)) return closedClient(server, what, cause);
  const options = { cause, code: refusal && ERROR_CODES[refusal], said: saidBy(cause) };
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

/** The words of the server, when it was the server that spoke. */
function saidBy(reason: unknown): string | undefined {
  const cause = reason instanceof NotSent ? reason.cause : reason;
  if (typeof cause !== 'object' || cause === null) return undefined;
  // as the errors of pg and of mysql2 have it
  return 'severity' in cause || 'sqlState' in cause ? messageOf(cause) : undefined;
}

/**
 * Why a start failed; `unknown` when it may succeed in a moment. The cause is left out: clients attach their configuration,
 * and with it the password.
 *
 * @param remedies sentences to add for the refusals whose remedy depends on the configuration
 */
export function cannotStart(
  server: string,
  cause: unknown,
  refusal: Refusal | 'other' | undefined,
  call: string,
  remedies: Partial<Record<Refusal | 'other', string>> = {},
): BackendError {
  const detail = messageOf(cause);
  const problem = ENDED.test(detail)
    ? 'the supplied pool is closed: pass an open one'
    : loginProblemOf(detail, call);
  if (problem)
    return new BackendError(`${server} cannot be used: ${problem} (${detail}).`, 'denied', {
      said: saidBy(cause),
    });
  const message =
    refusal === undefined
      ? `${server} cannot be reached (${detail}): start it, or correct ${addressOption(call)}.`
      : `${server} cannot be used: ${refusal === 'other' ? detail : `${REFUSALS[refusal]} (${detail})`}.`;
  const certainty = refusal === undefined || refusal === 'starting' ? 'unknown' : 'denied';
  const code = refusal === undefined ? 'BACKEND_UNREACHABLE' : ERROR_CODES[refusal];
  const remedy = refusal && remedies[refusal];
  return new BackendError(remedy ? `${message} ${remedy}` : message, certainty, {
    code,
    said: saidBy(cause),
  });
}
