import type { Clock } from '../../common/time/clock.js';
import type { AbandonedSession } from '../shared/sql/abandoned-sessions.js';
import { rowsOf, type PostgresConnection } from './postgres-client.js';
import { refusalOf } from './postgres-error.js';

/** A user sees its own sessions without a privilege. The oldest statement comes first. */
const RUNNING = `SELECT pid::text, (extract(epoch FROM clock_timestamp() - query_start) * 1000)::text, pg_backend_pid()::text
  FROM pg_stat_activity
 WHERE state = 'active' AND pid <> pg_backend_pid() AND usename = session_user AND datname = current_database()
 ORDER BY query_start`;
/** The fraction by which the server's clock may run faster than ours. */
const CLOCK_DRIFT = 0.01;

/** Returns the sessions that are still running a statement; none if the server refuses to list them. */
export async function findRunning(
  connection: PostgresConnection,
  clock: Clock,
  sessions: readonly AbandonedSession[],
): Promise<readonly AbandonedSession[]> {
  const askedAtMs = clock.now();
  const rows = await rowsOf(connection, RUNNING).catch((error: unknown) => {
    if (refusalOf(error) === undefined) throw error;
    return [];
  });
  const answeredAtMs = clock.now();
  const running = new Set<AbandonedSession>();
  for (const row of rows) {
    const [pid, ageMs = 0, ownPid] = row.map(Number);
    // A pooler hides the process IDs, so a statement is recognized by the time at which it began.
    const matches = ({ id, sentAtMs, closedAtMs }: AbandonedSession): boolean =>
      ownPid === connection.processID
        ? id === pid
        : sentAtMs - CLOCK_DRIFT * ageMs <= answeredAtMs - ageMs && askedAtMs - ageMs <= closedAtMs;
    const found = sessions.find((session) => !running.has(session) && matches(session));
    if (found) running.add(found);
  }
  return [...running];
}
