/** Adds the columns that MySQL tables from an older release lack. */
import { rowsOf, type Queryable } from './mysql-client.js';
import { isDuplicateColumn, refusalOf } from './mysql-error.js';
import type { MysqlNames } from './mysql-names.js';
import { columnOf, tablesOf } from './tables.js';

/**
 * A waiting ALTER blocks all other users of the table, so it gives up at once (after a second on MySQL) and retries
 * later.
 */
const MAX_ATTEMPTS = 5;
const PAUSE_S = 0.5;

/** Returns one statement per missing column. Ignores missing tables. */
export async function pendingChanges(
  connection: Queryable,
  names: MysqlNames,
  schema: string,
): Promise<readonly string[]> {
  const all = tablesOf(names);
  // One query per table, or MariaDB opens every table in the database.
  const columnsOf =
    'SELECT table_name, column_name FROM information_schema.columns WHERE table_schema = ? AND table_name = ?';
  const sql = all.map(() => columnsOf).join(' UNION ALL ');
  const values = all.flatMap(({ name }) => [schema, unqualified(name)]);
  const found = await rowsOf<[table: string, column: string]>(connection, sql, values);
  return all.flatMap(({ name, columns }) => {
    const has = found.filter(([table]) => table === unqualified(name)).map(([, column]) => column);
    const missing =
      has.length === 0 ? [] : Object.entries(columns).filter(([column]) => !has.includes(column));
    return missing.map(([column, type]) => `ALTER TABLE ${name} ADD COLUMN ${columnOf(column, type)}`);
  });
}

/** @throws the server's error, for example if a long transaction is using a table */
export async function changeTables(connection: Queryable, changes: readonly string[]): Promise<void> {
  if (changes.length === 0) return;
  const [values = []] = await rowsOf(connection, 'SELECT @@SESSION.lock_wait_timeout');
  // MySQL raises this to 1.
  await connection.query({ sql: 'SET SESSION lock_wait_timeout = 0' });
  try {
    for (const sql of changes) await change(connection, sql);
  } finally {
    await connection.query({ sql: 'SET SESSION lock_wait_timeout = ?', values });
  }
}

async function change(connection: Queryable, sql: string): Promise<void> {
  for (let attempt = 1; ; attempt++) {
    try {
      await connection.query({ sql });
      return;
    } catch (error) {
      // Another process added it first.
      if (isDuplicateColumn(error)) return;
      if (attempt === MAX_ATTEMPTS || refusalOf(error) !== 'busyRow') throw error;
      await connection.query({ sql: `DO SLEEP(${PAUSE_S})` });
    }
  }
}

/** Strips the database and the quotes. */
export function unqualified(name: string): string {
  return name.split('`').at(-2) ?? '';
}
