/** The errors and warnings about tables that the application's own tools have dropped. */
import { BackendError } from '../../../spi/backend-error.js';
import { withoutCreationRemedy } from './sql-error.js';

/** Some tools also reach into a dedicated schema, so the option alone is not always enough. */
const PREVENTION =
  'If a schema tool or a test reset drops the lock tables, give them a schema of their own with the `schema` option, and keep the tool out of it; see "Schema tools" in docs/backends/postgres.md.';

export function isMissing(error: unknown): error is BackendError {
  return error instanceof BackendError && ['SQL_TABLES_MISSING', 'SQL_SCHEMA_MISSING'].includes(error.code);
}

/** The warning of a startup that has found the lock routines without their tables. */
export function recreatedAtStartup(server: string): BackendError {
  return new BackendError(
    `Lock tables on ${server} were dropped, and have been recreated at startup. Their data is lost, so a key that another instance still holds may be granted again, and once-per-key work may be repeated. ${PREVENTION}`,
    'denied',
    { code: 'SQL_SCHEMA_RECREATED' },
  );
}

/** The warning of a running process that has restored the schema. */
export function recreatedWhileRunning(address: string): BackendError {
  return new BackendError(
    `Tables or routines were missing in the database at ${address} and have been recreated. The data of dropped tables is lost. ${PREVENTION}`,
    'denied',
    { code: 'SQL_SCHEMA_RECREATED' },
  );
}

/**
 * Rewrites the error of a request that has found something missing which this process is going to recreate. It names
 * the whole delay instead of the time left, because the log suppresses only identical messages.
 */
export function refusedUntilRecreated(error: BackendError, delayMs: number): BackendError {
  const { message, certainty, cause, code, serverMessage } = error;
  return new BackendError(
    `${withoutCreationRemedy(message)} Such requests are refused for about ${Math.ceil(delayMs / 1_000)} s after the first one, so that earlier leases expire before the missing objects are recreated. ${PREVENTION}`,
    certainty,
    { cause, code, serverMessage },
  );
}
