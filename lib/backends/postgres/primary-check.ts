/** Tells a session that is read-only on purpose from one that a switchover has left on the old server. */
import { RESPONSE_TIMEOUT_MS, type PostgresConnections } from './connections.js';
import { rowsOf, type PostgresConnection } from './postgres-client.js';
import { refusalOf } from './postgres-error.js';

const IS_READ_ONLY = `current_setting('transaction_read_only')::boolean`;
/** An address would not do, since it may be that of a proxy. */
const DATABASE_ID = `extract(epoch FROM pg_postmaster_start_time()) || ' ' || current_database()`;

/**
 * Runs a SELECT of at most one value, and checks the session in the same request.
 *
 * @returns the ID of the server and database if the session is read-only
 */
export async function selectReadOnly(
  connection: PostgresConnection,
  select: string,
): Promise<string | undefined> {
  const [[, isReadOnly] = []] = await rowsOf(connection, `SELECT (${select}), ${IS_READ_ONLY}::text`);
  if (isReadOnly !== 'true') return undefined;
  // A separate request, because a user may lack the privilege for it. The session then counts as healthy.
  const [[databaseId] = []] = await rowsOf(connection, `SELECT ${DATABASE_ID}`).catch((error: unknown) => {
    if (refusalOf(error) !== 'permission') throw error;
    return [];
  });
  return databaseId ?? undefined;
}

/** Whether the pool writes to the database that {@link selectReadOnly} has identified. */
export async function writesTo(connections: PostgresConnections, databaseId: string): Promise<boolean> {
  const [[isReadOnly, own] = []] = await connections.using(
    (connection) => rowsOf(connection, `SELECT ${IS_READ_ONLY}::text, ${DATABASE_ID}`),
    RESPONSE_TIMEOUT_MS,
  );
  if (isReadOnly !== 'true') return own === databaseId;
  connections.onDemoted();
  return false;
}
