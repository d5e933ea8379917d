/** Tells a session that is read-only on purpose from one that a switchover has left on the old server. */
import { RESPONSE_TIMEOUT_MS, type PostgresConnections } from './connections.js';
import { rowsOf } from './postgres-client.js';

const IS_READ_ONLY = `current_setting('transaction_read_only')::boolean`;
/** An address would not do, since it may be that of a proxy. */
const DATABASE_ID = `extract(epoch FROM pg_postmaster_start_time()) || ' ' || current_database()`;

/** An SQL expression that identifies the server and database of a read-only session; NULL for a writable one. */
export const READ_ONLY_DATABASE = `CASE WHEN ${IS_READ_ONLY} THEN ${DATABASE_ID} END`;

/** Whether the pool writes to the database that {@link READ_ONLY_DATABASE} has identified. */
export async function writesTo(connections: PostgresConnections, databaseId: string): Promise<boolean> {
  const [[isReadOnly, own] = []] = await connections.using(
    (connection) => rowsOf(connection, `SELECT ${IS_READ_ONLY}::text, ${DATABASE_ID}`),
    RESPONSE_TIMEOUT_MS,
  );
  if (isReadOnly !== 'true') return own === databaseId;
  connections.onDemoted();
  return false;
}
