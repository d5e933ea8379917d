/** Verifies a MySQL server's version, settings, schema and privileges at startup. */
import { BackendError } from '../../spi/backend-error.js';
import { migrationCommand } from '../../storage/sql/schema/migration-command.js';
import { REMEDIES, type RemedyCode } from '../shared/connection/remedies.js';
import { messageOf } from '../shared/sql/sql-error.js';
import { migrationOf } from './migration.js';
import { isReadOnly, rowsOf, type Queryable } from './mysql-client.js';
import { refusalOf } from './mysql-error.js';
import { namedIn, namesIn, procedureName, TABLES, type MysqlNames } from './mysql-names.js';
import type { ResolvedMysqlSettings } from './mysql-settings.js';
import { unqualified, changeTables, pendingChanges } from './table-changes.js';
import { PROCEDURES } from './routines/definitions.js';

const MIN_VERSIONS = { MariaDB: [10, 6, 0], MySQL: [8, 0, 29] } as const;
/** How long to wait for another process that is creating the schema. */
const MIGRATION_LOCK_TIMEOUT_S = 10;

/** The names to use, qualified with their database, and the findings of the check. */
export interface CheckedDatabase extends MysqlNames {
  readonly isMariadb: boolean;
  /** Whether a lock table had existed before, and had to be created again. */
  readonly wasDropped: boolean;
}

/** Throws a descriptive error if the database cannot store locks, and creates a missing schema or tables. */
export async function checkDatabase(
  connection: Queryable,
  server: string,
  { names, isSchemaGiven, create }: ResolvedMysqlSettings,
): Promise<CheckedDatabase> {
  const refuse = (why: string, certainty: 'denied' | 'unknown' = 'denied', code?: RemedyCode): never => {
    throw new BackendError(`${server} cannot be used: ${why}.`, certainty, { code });
  };
  const [[version = '', readOnly, schema] = []] = await rowsOf(
    connection,
    'SELECT VERSION(), @@read_only, DATABASE()',
  );
  const kind = /mariadb/i.test(String(version)) ? 'MariaDB' : 'MySQL';
  if (isOlder(String(version), MIN_VERSIONS[kind]))
    refuse(
      `its version is ${String(version)}, but ${kind} ${MIN_VERSIONS[kind].join('.')} or newer is required`,
    );
  // Retryable: a failover may be about to promote it.
  if (isReadOnly(readOnly)) refuse('it is read-only, possibly a replica: connect to the primary', 'unknown');
  const where = names.schema ?? (schema as string | null);
  if (where === null)
    return refuse(
      `no database is selected: ${REMEDIES.SQL_DATABASE_REQUIRED}`,
      'denied',
      'SQL_DATABASE_REQUIRED',
    );
  if (await isStatementLogged(connection))
    refuse(
      'it uses statement-based logging (binlog_format = STATEMENT), which does not support READ COMMITTED transactions: set it to MIXED or ROW',
    );
  const isCurrent = await isComplete(connection, names, where);
  // The connection's own database belongs to the application, which may be about to create it again.
  if (!isCurrent && isSchemaGiven && where !== schema && !(await hasDatabase(connection, where))) {
    if (!create || !(await createDatabase(connection, where)))
      throw await missingDatabase(connection, server, where, create);
  }
  const wasDropped = !isCurrent && (await isDropped(connection, names, where));
  if (!isCurrent) {
    const lacksOnlyRoutines = await hasTables(connection, names, where);
    const absence = lacksOnlyRoutines
      ? `the lock routines are missing in the database "${where}", as after an upgrade of this library or a mysqldump without --routines, or the user lacks EXECUTE on them`
      : `the lock tables are missing in the database "${where}"`;
    if (!create) refuse(`${absence}: ${REMEDIES.SQL_TABLES_MISSING}`, 'denied', 'SQL_TABLES_MISSING');
    await createSchema(connection, migrationOf(names), `${where}.${names.name}`).catch((error: unknown) => {
      if (!lacksOnlyRoutines || refusalOf(error) !== 'permission') throw error;
      const command = migrationCommand({ kind: 'mysql', nameOf: (part) => namedIn(names, part) });
      refuse(
        `${absence}, and the user is not allowed to create them (${messageOf(error)}): have an administrator run the output of ${command}, and grant EXECUTE on the new routines`,
      );
    });
  }
  const due = await pendingChanges(connection, names, where);
  const problem = `its tables are from an older release and lack a column: ${due.join('; ')}`;
  if (due.length > 0 && !create) refuse(problem);
  await changeTables(connection, due).catch((error: unknown) => {
    const refusal = refusalOf(error);
    if (refusal === 'busyRow') refuse(`${problem} (a long-running transaction is using them)`, 'unknown');
    if (refusal === 'permission') refuse(`${problem} (this user lacks the privilege to alter them)`);
    throw error;
  });
  await checkPrivileges(connection, names);
  return { ...namesIn(where, names.name), isMariadb: kind === 'MariaDB', wasDropped };
}

/** Uses SHOW, which does not fail on servers without these variables. */
async function isStatementLogged(connection: Queryable): Promise<boolean> {
  const sql = `SHOW SESSION VARIABLES WHERE Variable_name IN ('log_bin', 'binlog_format')`;
  const values = new Map(await rowsOf<[string, string]>(connection, sql));
  return values.get('log_bin') === 'ON' && values.get('binlog_format') === 'STATEMENT';
}

/** A user sees only the databases on which it has a privilege. */
async function hasDatabase(connection: Queryable, schema: string): Promise<boolean> {
  const sql = 'SELECT 1 FROM information_schema.schemata WHERE schema_name = ?';
  return (await rowsOf(connection, sql, [schema])).length > 0;
}

/** Safe to run concurrently. Returns false if the user lacks the privilege. */
async function createDatabase(connection: Queryable, schema: string): Promise<boolean> {
  try {
    await connection.query({ sql: creationOf(schema) });
    return true;
  } catch (error) {
    if (refusalOf(error) === 'permission') return false;
    throw error;
  }
}

/** Returns the error for a database that startup may not create, with the statements for an administrator. */
async function missingDatabase(
  connection: Queryable,
  server: string,
  schema: string,
  create: boolean,
): Promise<BackendError> {
  const [[user = ''] = []] = await rowsOf<string[]>(connection, 'SELECT CURRENT_USER()');
  const account = user.replace(/^(.*)@(.*)$/s, "'$1'@'$2'");
  const privileges = `SELECT, INSERT, UPDATE, DELETE, EXECUTE${create ? ', CREATE, CREATE ROUTINE, REFERENCES' : ''}`;
  const statements = `${creationOf(schema)}; GRANT ${privileges} ON \`${schema}\`.* TO ${account};`;
  const nextStep = create ? '' : ' Then run the migration.';
  return new BackendError(
    `${server} cannot be used: the lock tables are missing, because the database "${schema}" does not exist or the user lacks the privileges for it. Have an administrator run: ${statements}${nextStep}`,
    'denied',
    { code: 'SQL_TABLES_MISSING', serverMessage: account },
  );
}

/** The name has been validated, so it needs no escaping. */
function creationOf(schema: string): string {
  return `CREATE DATABASE IF NOT EXISTS \`${schema}\``;
}

/** Checks both tables and procedures, since either can be dropped without the other. */
async function isComplete(connection: Queryable, names: MysqlNames, schema: string): Promise<boolean> {
  const procedures = PROCEDURES.map((procedure) => unqualified(procedureName(names, procedure)));
  const sql = 'SELECT 1 FROM information_schema.routines WHERE routine_schema = ? AND routine_name IN (?)';
  const found = await rowsOf(connection, sql, [schema, procedures]);
  return found.length === procedures.length && hasTables(connection, names, schema);
}

async function hasTables(connection: Queryable, names: MysqlNames, schema: string): Promise<boolean> {
  const tables = TABLES.map((table) => unqualified(names[table]));
  const sql = 'SELECT 1 FROM information_schema.tables WHERE table_schema = ? AND table_name IN (?)';
  return (await rowsOf(connection, sql, [schema, tables])).length === tables.length;
}

/**
 * Tells a loss from a first start: schema tools drop tables, but leave the procedures of any release. It looks for those
 * first, because another process that is creating the schema adds them after the tables.
 */
async function isDropped(connection: Queryable, names: MysqlNames, schema: string): Promise<boolean> {
  const sql = 'SELECT 1 FROM information_schema.routines WHERE routine_schema = ? AND routine_name REGEXP ?';
  const found = await rowsOf(connection, sql, [schema, `^${names.name}_sweep_v[0-9]+$`]);
  return found.length > 0 && !(await hasTables(connection, names, schema));
}

/** Safe to run concurrently: a named lock serializes the processes. */
async function createSchema(
  connection: Queryable,
  statements: readonly string[],
  where: string,
): Promise<void> {
  const lock = `nestjs-interlock ${where}`.slice(0, 64);
  const [[mode] = []] = await rowsOf(connection, 'SELECT @@SESSION.sql_mode');
  // Strict Galera rejects named locks. The statements are idempotent, so all processes then run them.
  await connection
    .query({ sql: 'SELECT GET_LOCK(?, ?)', values: [lock, MIGRATION_LOCK_TIMEOUT_S] })
    .catch(() => undefined);
  try {
    // Routines keep the SQL mode of their creation, and Oracle mode has another syntax.
    await connection.query({ sql: `SET SESSION sql_mode = 'STRICT_TRANS_TABLES'` });
    for (const sql of statements) await connection.query({ sql });
  } finally {
    await connection.query({ sql: 'SET SESSION sql_mode = ?', values: [mode] });
    await connection.query({ sql: 'SELECT RELEASE_LOCK(?)', values: [lock] }).catch(() => undefined);
  }
}

/** Checks privileges with no-op statements, so that a lock is never acquired that cannot be released. */
async function checkPrivileges(connection: Queryable, names: MysqlNames): Promise<void> {
  const tables = TABLES.map((name) => names[name]);
  const { lock, holder, waiter, gone, floor } = names;
  const columns = [`${lock}.fence`, `${holder}.fence`, `${waiter}.ticket`, `${gone}.until`, `${floor}.fence`];
  // Combined where possible, since each is a round trip.
  for (const sql of [
    ...tables.map((table) => `INSERT INTO ${table} SELECT * FROM ${table} WHERE FALSE`),
    `UPDATE ${tables.join(', ')} SET ${columns.map((column) => `${column} = ${column}`).join(', ')} WHERE FALSE`,
    `DELETE ${tables.join(', ')} FROM ${tables.join(', ')} WHERE FALSE`,
  ])
    await connection.query({ sql });
}

function isOlder(version: string, oldest: readonly number[]): boolean {
  const [, ...parts] = /(\d+)\.(\d+)\.(\d+)/.exec(version.replace(/^5\.5\.5-/, '')) ?? [];
  for (const [nth, least] of oldest.entries()) {
    const part = Number(parts[nth] ?? 0);
    if (part !== least) return part < least;
  }
  return false;
}
