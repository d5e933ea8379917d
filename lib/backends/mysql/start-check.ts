import { BackendError } from '../../spi/backend-error.js';
import { REMEDIES, type RemedyCode } from '../shared/connection/remedies.js';
import { migrationOf } from './migration.js';
import { isReadOnly, type MysqlConnection } from './mysql-client.js';
import { refusalOf } from './mysql-error.js';
import { PROCEDURES, TABLES } from './mysql-names.js';
import type { ResolvedMysqlSettings } from './mysql-settings.js';
import { bare, changeTables, dueChanges } from './table-changes.js';

const OLDEST = { MariaDB: [10, 6, 0], MySQL: [8, 0, 29] } as const;
/** For the one who makes the tables, while the others wait. */
const MAKING_LIMIT_S = 10;

type Asked = Pick<MysqlConnection, 'query'>;

/**
 * Rejects, in a sentence, a database that cannot keep locks; makes the tables that are missing.
 *
 * @returns the database that they are in
 */
export async function checkDatabase(
  connection: Asked,
  server: string,
  { names, create }: ResolvedMysqlSettings,
): Promise<string> {
  const refuse = (why: string, certainty: 'denied' | 'unknown' = 'denied', code?: RemedyCode): never => {
    throw new BackendError(`${server} cannot be used: ${why}.`, certainty, { code });
  };
  const [version = '', readOnly, schema] = await rowOf(
    connection,
    'SELECT VERSION(), @@read_only, DATABASE()',
  );
  const kind = /mariadb/i.test(String(version)) ? 'MariaDB' : 'MySQL';
  if (isOlder(String(version), OLDEST[kind]))
    refuse(`its version is ${String(version)}, but ${kind} ${OLDEST[kind].join('.')} or newer is required`);
  // in a fail-over it may become the primary in a moment
  if (isReadOnly(readOnly)) refuse('it is read-only, possibly a replica: connect to the primary', 'unknown');
  const where = names.schema ?? (schema as string | null);
  if (where === null) throw noSchema(server);
  if (await isStatementLogged(connection))
    refuse(
      'it uses statement-based logging (binlog_format = STATEMENT), which does not support READ COMMITTED transactions: set it to MIXED or ROW',
    );
  const isMade = await isComplete(connection, names, where);
  if (!isMade && !create)
    refuse(
      `the lock tables are missing in the database "${where}": ${REMEDIES.SQL_TABLES_MISSING}`,
      'denied',
      'SQL_TABLES_MISSING',
    );
  if (!isMade) await make(connection, migrationOf(names), `${where}.${names.name}`);
  const due = await dueChanges(connection, names, where);
  const asked = `its tables are from an older release and lack a column: ${due.join('; ')}`;
  if (due.length > 0 && !create) refuse(asked);
  await changeTables(connection, due).catch((error: unknown) => {
    const refusal = refusalOf(error);
    if (refusal === 'busyRow') refuse(`${asked} (a long-running transaction is using them)`, 'unknown');
    if (refusal === 'permission') refuse(`${asked} (this user lacks the privilege to alter them)`);
    throw error;
  });
  await tryRights(connection, names);
  return where;
}

/** Asked for in a way that finds nothing where there are no such variables. */
async function isStatementLogged(connection: Asked): Promise<boolean> {
  const [rows] = await connection.query({
    sql: `SHOW SESSION VARIABLES WHERE Variable_name IN ('log_bin', 'binlog_format')`,
    rowsAsArray: true,
  });
  const values = new Map(rows as [string, string][]);
  return values.get('log_bin') === 'ON' && values.get('binlog_format') === 'STATEMENT';
}

function noSchema(server: string): BackendError {
  return new BackendError(
    `${server} cannot be used: no database is selected: ${REMEDIES.SQL_DATABASE_REQUIRED}.`,
    'denied',
    { code: 'SQL_DATABASE_REQUIRED' },
  );
}

/** Somebody may have dropped the tables and left the procedures, or the other way round. */
async function isComplete(
  connection: Asked,
  names: ResolvedMysqlSettings['names'],
  schema: string,
): Promise<boolean> {
  const tables = TABLES.map((table) => bare(names[table]));
  const procedures = PROCEDURES.map((verb) => bare(names[verb]));
  const [count] = await rowOf(
    connection,
    `SELECT (SELECT COUNT(*) FROM information_schema.tables WHERE table_schema = ? AND table_name IN (?))
      + (SELECT COUNT(*) FROM information_schema.routines WHERE routine_schema = ? AND routine_name IN (?))`,
    [schema, tables, schema, procedures],
  );
  return Number(count) === tables.length + procedures.length;
}

/** Any number of processes may be here at once; the first one makes them, and the others find them made. */
async function make(connection: Asked, statements: readonly string[], where: string): Promise<void> {
  const lock = `nestjs-interlock ${where}`.slice(0, 64);
  const [mode] = await rowOf(connection, 'SELECT @@SESSION.sql_mode');
  // a strict Galera cluster refuses such locks; then all make what is missing, and each finds what another one made
  await connection
    .query({ sql: 'SELECT GET_LOCK(?, ?)', values: [lock, MAKING_LIMIT_S] })
    .catch(() => undefined);
  try {
    // routines keep the mode of their making, and under that of Oracle they are written in another way
    await connection.query({ sql: `SET SESSION sql_mode = 'STRICT_TRANS_TABLES'` });
    for (const sql of statements) await connection.query({ sql });
  } finally {
    await connection.query({ sql: 'SET SESSION sql_mode = ?', values: [mode] });
    await connection.query({ sql: 'SELECT RELEASE_LOCK(?)', values: [lock] }).catch(() => undefined);
  }
}

/** By statements that change no row: else a lock would be had, and could not be given back. */
async function tryRights(connection: Asked, names: ResolvedMysqlSettings['names']): Promise<void> {
  const tables = TABLES.map((name) => names[name]);
  const { lock, holder, waiter, gone, floor } = names;
  const columns = [`${lock}.fence`, `${holder}.fence`, `${waiter}.ticket`, `${gone}.until`, `${floor}.fence`];
  // each is a way to the server and back
  for (const sql of [
    ...tables.map((table) => `INSERT INTO ${table} SELECT * FROM ${table} WHERE FALSE`),
    `UPDATE ${tables.join(', ')} SET ${columns.map((column) => `${column} = ${column}`).join(', ')} WHERE FALSE`,
    `DELETE ${tables.join(', ')} FROM ${tables.join(', ')} WHERE FALSE`,
  ])
    await connection.query({ sql });
}

async function rowOf(connection: Asked, sql: string, values: unknown[] = []): Promise<unknown[]> {
  const [rows] = await connection.query({ sql, values, rowsAsArray: true });
  return (rows as unknown[][])[0] ?? [];
}

function isOlder(version: string, oldest: readonly number[]): boolean {
  const [, ...parts] = /(\d+)\.(\d+)\.(\d+)/.exec(version.replace(/^5\.5\.5-/, '')) ?? [];
  for (const [nth, least] of oldest.entries()) {
    const part = Number(parts[nth] ?? 0);
    if (part !== least) return part < least;
  }
  return false;
}
