/** Verifies a PostgreSQL server's version, settings, schema and privileges at startup. */
import { BackendError, ROUTINES_MOVED } from '../../spi/backend-error.js';
import { migrationCommand } from '../../storage/sql/schema/migration-command.js';
import { REMEDIES, type RemedyCode } from '../shared/connection/remedies.js';
import { messageOf } from '../shared/sql/sql-error.js';
import { createPrivately } from './api-roles.js';
import { migrationOf, migrationLock } from './migration.js';
import { originOf, repairFunctions, type Origin } from './moved-functions.js';
import { type PostgresConnection, rowsOf } from './postgres-client.js';
import { isBusy, refusalOf } from './postgres-error.js';
import { namedIn, type PostgresNames } from './postgres-names.js';
import type { ResolvedPostgresSettings } from './postgres-settings.js';
import { changeTables, pendingChanges, type TableChange } from './table-changes.js';
import { tablesOf } from './tables.js';

const MIN_VERSION = 120_000;
/** The timeout for startup after the first response. Another process may be creating the tables on a busy machine. */
export const START_LIMIT_MS = 15_000;

interface DatabaseState {
  readonly version: number;
  readonly process: number;
  readonly isolation: string;
  readonly recovering: boolean;
  readonly readOnly: boolean;
  readonly hasTables: boolean;
  /** Whether the functions exist too. */
  readonly complete: boolean;
  readonly wasDropped: boolean;
  readonly due: readonly TableChange[];
  readonly origin: Origin | null;
}

export interface ConnectionTraits {
  /** The server's process ID differs from the one that the client received, which indicates a pooler. */
  readonly relayed: boolean;
  /** The table changes that remain pending. Locks are exclusive without them. */
  readonly skipped: readonly TableChange[];
  /** Whether the lock table had existed before, and had to be created again. */
  readonly wasDropped: boolean;
  /** Whether functions named another schema, which {@link checkMovedFunctions} then has to resolve. */
  readonly wasMoved: boolean;
}

/** Throws a descriptive error if the database cannot store locks, and creates a missing schema or tables. */
export async function checkDatabase(
  connection: PostgresConnection,
  server: string,
  { names, create }: ResolvedPostgresSettings,
): Promise<ConnectionTraits> {
  const state = await readState(connection, names);
  const refuse = (why: string, certainty: 'denied' | 'unknown' = 'denied', code?: RemedyCode): never => {
    throw new BackendError(`${server} cannot be used: ${why}.`, certainty, { code });
  };
  if (state.version < MIN_VERSION)
    refuse(`its version is ${state.version}, but PostgreSQL 12 or newer is required`);
  // Retryable: a failover may be about to promote it.
  if (state.recovering) refuse('it is a read-only replica: connect to the primary', 'unknown');
  if (state.readOnly)
    refuse(
      'its transactions are read-only: set default_transaction_read_only to off for this user',
      'unknown',
    );
  if (state.isolation !== 'read committed')
    refuse(
      `its default_transaction_isolation is ${state.isolation}, so a blocked statement would not see the preceding commit: set it to "read committed" for this user (ALTER ROLE … SET) or in the connection options`,
    );
  const absence = state.hasTables
    ? `the lock routines are missing in the schema "${names.schema}", as after an upgrade of this library`
    : `the lock tables are missing in the schema "${names.schema}"`;
  if (!state.complete && !create)
    refuse(`${absence}: ${REMEDIES.SQL_TABLES_MISSING}`, 'denied', 'SQL_TABLES_MISSING');
  const isNeeded = state.due.some(isColumn);
  try {
    if (!state.complete) await createSchema(connection, names);
    else if (create && state.due.some(({ isOurs }) => isOurs))
      await upgradeTables(connection, names, isNeeded);
  } catch (error) {
    if (state.hasTables && !state.complete && refusalOf(error) === 'permission')
      refuse(
        `${absence}, and the user is not allowed to create them (${messageOf(error)}): have the owner of the tables run the output of ${commandFor(names)}`,
      );
    if (!isBusy(error)) throw error;
    refuse(`its tables must be altered for this release, but ${messageOf(error)}`, 'unknown');
  }
  const isCurrent = state.complete && state.due.length === 0;
  const skipped = isCurrent ? [] : (await readState(connection, names)).due;
  const lack = skipped.find(isColumn);
  if (lack)
    refuse(
      `the table ${lack.table} is from an older release and lacks a column: have its owner, "${lack.owner}", run the migration, or this: ${lack.sql}`,
    );
  const missing = await missingPrivileges(connection, names);
  if (missing.length > 0)
    refuse(
      `the user is not allowed to read and write ${missing.join(', ')}: GRANT SELECT, INSERT, UPDATE, DELETE`,
    );
  if (!(await mayExecute(connection, names)))
    refuse(
      `the user is not allowed to execute the functions "${names.schema}"."${names.name}_*": GRANT EXECUTE`,
    );
  return {
    skipped,
    wasDropped: state.wasDropped,
    wasMoved: state.origin !== null,
    relayed: typeof connection.processID === 'number' && connection.processID !== state.process,
  };
}

/**
 * Recreates the functions that name another schema, if that is allowed.
 *
 * @returns the error to log if some remain, and may work on the original
 * @throws BackendError if locks cannot work
 */
export async function checkMovedFunctions(
  connection: PostgresConnection,
  server: string,
  { names, create }: Pick<ResolvedPostgresSettings, 'names' | 'create'>,
): Promise<BackendError | undefined> {
  if (create)
    await repairSchema(connection, names).catch((error: unknown) => {
      if (refusalOf(error) !== 'permission') throw error;
    });
  const { origin } = await readState(connection, names);
  if (!origin) return undefined;
  const finding = `routines in the schema "${names.schema}" refer to the schema "${origin.schema}"`;
  const remedy = `Run the output of ${commandFor(names)} as the owner of the routines, and restart.`;
  if (origin.breaksLocks)
    throw new BackendError(
      `${server} cannot be used: ${finding}, as after a copy or a rename, and the original is missing or denied to this user. ${remedy}`,
      'denied',
      { code: ROUTINES_MOVED },
    );
  return new BackendError(
    `On ${server}, ${finding}, as after a copy. They therefore work on the locks, messages and jobs of the original. ${remedy}`,
    'denied',
    { code: ROUTINES_MOVED },
  );
}

/** Makes another attempt at the changes that startup skipped, and returns those that remain. */
export async function retryChanges(
  connection: PostgresConnection,
  names: PostgresNames,
): Promise<readonly TableChange[]> {
  await upgradeTables(connection, names, false);
  return (await readState(connection, names)).due;
}

function commandFor(names: PostgresNames): string {
  return migrationCommand({ kind: 'postgres', nameOf: (part) => namedIn(names, part) });
}

function isColumn({ purpose }: TableChange): boolean {
  return purpose === 'column';
}

async function readState(connection: PostgresConnection, names: PostgresNames): Promise<DatabaseState> {
  try {
    return await queryState(connection, names, originOf(names));
  } catch (error) {
    // A hardened server may hide `pg_namespace` or the bodies of functions, which only the search for an origin reads.
    if (refusalOf(error) !== 'permission') throw error;
    return queryState(connection, names, 'NULL');
  }
}

async function queryState(
  connection: PostgresConnection,
  names: PostgresNames,
  origin: string,
): Promise<DatabaseState> {
  return (await queryJson(
    connection,
    `SELECT json_build_object(
       'version', current_setting('server_version_num')::integer, 'process', pg_backend_pid(),
       'isolation', current_setting('transaction_isolation'), 'recovering', pg_is_in_recovery(),
       'readOnly', current_setting('transaction_read_only')::boolean,
       'hasTables', ${hasTables(names)}, 'complete', ${isComplete(names)}, 'wasDropped', ${wasDropped(names)},
       'due', ${pendingChanges(names)}, 'origin', ${origin})::text`,
  )) as DatabaseState;
}

/** An SQL condition on both tables and functions, since either can be dropped without the other. */
function isComplete(names: PostgresNames): string {
  // Reading a catalog table refreshes the cache with other sessions' DDL.
  return `${hasTables(names)} AND EXISTS (SELECT FROM pg_proc WHERE oid = ${lastOf(names)})`;
}

/**
 * An SQL condition that tells a loss from a first start: schema tools drop tables, but leave the functions of any
 * release, or at least the trigger functions. It reads both from one snapshot, because another process may commit the
 * whole schema between two lookups.
 */
function wasDropped({ schema, name }: PostgresNames): string {
  const namespace = `to_regnamespace('"${schema}"')`;
  return `EXISTS (SELECT FROM pg_proc WHERE pronamespace = ${namespace} AND proname ~ '^${name}_(sweep|delete_orphans)_v[0-9]+$')
    AND NOT EXISTS (SELECT FROM pg_class WHERE relnamespace = ${namespace} AND relname = '${name}_lock')`;
}

function hasTables(names: PostgresNames): string {
  const tables = tablesOf(names).map(({ name }) => `to_regclass('${name}')`);
  return `num_nulls(${tables.join(', ')}) = 0`;
}

/** The function that is created last. */
function lastOf({ sweep }: PostgresNames): string {
  return `to_regprocedure('${sweep}(text, integer)')`;
}

/**
 * Safe to run concurrently: the first process creates the schema while the others wait. Overrides the user's timeouts,
 * which would cut that wait short.
 */
async function createSchema(connection: PostgresConnection, names: PostgresNames): Promise<void> {
  // One query is one transaction, which scopes the timeouts and the advisory lock.
  await connection.query(`SET LOCAL lock_timeout = 0; SET LOCAL statement_timeout = ${START_LIMIT_MS}; DO $make$ BEGIN
  PERFORM ${migrationLock(names)};
  IF NOT (${isComplete(names)}) THEN
    EXECUTE $migration$${createPrivately(names, migrationOf(names))}$migration$;
  END IF;
END $make$`);
}

/** Safe to run concurrently, like {@link createSchema}. */
async function repairSchema(connection: PostgresConnection, names: PostgresNames): Promise<void> {
  await connection.query(`SET LOCAL lock_timeout = 0; SET LOCAL statement_timeout = ${START_LIMIT_MS};
SELECT ${migrationLock(names)}; ${repairFunctions(names)}`);
}

/** Skips optional changes if another process is already migrating. */
async function upgradeTables(
  connection: PostgresConnection,
  names: PostgresNames,
  isNeeded: boolean,
): Promise<void> {
  const lock = migrationLock(names);
  const condition = isNeeded ? `${lock} IS NOT NULL` : lock.replace('pg_', 'pg_try_');
  await connection.query(`SET LOCAL lock_timeout = 0; SET LOCAL statement_timeout = ${START_LIMIT_MS}; DO $make$ BEGIN
  IF ${condition} THEN
    EXECUTE $migration$${changeTables(names)}$migration$;
  END IF;
END $make$`);
}

async function missingPrivileges(
  connection: PostgresConnection,
  names: PostgresNames,
): Promise<readonly string[]> {
  return (await queryJson(
    connection,
    `SELECT coalesce(json_agg(DISTINCT t), '[]')::text FROM unnest($1::text[]) AS t, unnest($2::text[]) AS r
      WHERE NOT has_table_privilege(t, r)`,
    [tablesOf(names).map(({ name }) => name), ['SELECT', 'INSERT', 'UPDATE', 'DELETE']],
  )) as readonly string[];
}

/** Checks one function, since all are created together. */
async function mayExecute(connection: PostgresConnection, names: PostgresNames): Promise<boolean> {
  const text = `SELECT has_function_privilege(${lastOf(names)}, 'EXECUTE')::text`;
  return (await queryJson(connection, text)) as boolean;
}

async function queryJson(connection: PostgresConnection, text: string, values?: unknown[]): Promise<unknown> {
  return JSON.parse((await rowsOf(connection, text, values))[0]?.[0] ?? '');
}
