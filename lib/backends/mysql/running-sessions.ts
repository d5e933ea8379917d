import type { AbandonedSession } from '../shared/sql/abandoned-sessions.js';
import { NotSent } from '../shared/sql/sql-error.js';
import { refusalOf } from './mysql-error.js';
import type { MysqlStatement } from './mysql-request.js';

/** A user sees its own sessions without a privilege. After a failover, an ID may belong to one of the server's threads. */
const RUNNING = `SELECT id FROM information_schema.processlist
  WHERE command IN ('Query', 'Execute', 'Prepare', 'Killed') AND id <> CONNECTION_ID()`;

/** Returns the sessions that are still running a statement; none if the server or a proxy refuses to list them. */
export async function findRunning(
  query: (statement: MysqlStatement) => Promise<unknown>,
  sessions: readonly AbandonedSession[],
): Promise<readonly AbandonedSession[]> {
  try {
    const sql = `${RUNNING} AND id IN (${sessions.map(({ id }) => id).join(', ')})`;
    const rows = (await query({ sql, rowsAsArray: true, purpose: 'sessionCheck' })) as [unknown][];
    const running = new Set(rows.map(([id]) => Number(id)));
    return sessions.filter(({ id }) => running.has(id));
  } catch (error) {
    if (error instanceof NotSent || refusalOf(error) === undefined) throw error;
    return [];
  }
}
