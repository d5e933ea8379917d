import { BackendError } from '../../spi/backend-error.js';
import { REMEDIES, type RemedyCode } from '../shared/connection/remedies.js';
import { messageOf } from '../shared/sql/sql-error.js';
import { createPrivately } from './api-roles.js';
import { migrationOf, waitForOthers } from './migration.js';
import type { PostgresConnection } from './postgres-client.js';
import { isBusy } from './postgres-error.js';
import type { PostgresNames } from './postgres-names.js';
import type { ResolvedPostgresSettings } from './postgres-settings.js';
import { changeTables, dueChanges, type TableChange } from './table-changes.js';
import { tablesOf } from './tables.js';

const OLDEST = 120_000;
/** For all that comes behind the first answer: others may be making the tables, and the machine may be busy. */
export const START_LIMIT_MS = 15_000;

/** What is known of a database before it is used. */
interface Facts {
  readonly version: number;
  readonly process: number;
  readonly isolation: string;
  readonly recovering: boolean;
  readonly readOnly: boolean;
  readonly complete: boolean;
  readonly due: readonly TableChange[];
}

/** What the locks have to know of their connection. */
export interface PostgresWorld {
  /** The server knows it by another number than its client: somebody is in between. */
  readonly relayed: boolean;
}

/** Rejects, in a sentence, a database that cannot keep locks; makes the tables that are missing. */
export async function checkDatabase(
  connection: PostgresConnection,
  server: string,
  { names, create }: ResolvedPostgresSettings,
): Promise<PostgresWorld> {
  const facts = await factsOf(connection, names);
  const refuse = (why: string, certainty: 'denied' | 'unknown' = 'denied', code?: RemedyCode): never => {
    throw new BackendError(`${server} cannot be used: ${why}.`, certainty, { code });
  };
  if (facts.version < OLDEST)
    refuse(`its version is ${facts.version}, but PostgreSQL 12 or newer is required`);
  // in a fail-over it may become the primary in a moment
  if (facts.recovering) refuse('it is a read-only replica: connect to the primary', 'unknown');
  if (facts.readOnly)
    refuse(
      'its transactions are read-only: set default_transaction_read_only to off for this user',
      'unknown',
    );
  if (facts.isolation !== 'read committed')
    refuse(
      `its default_transaction_isolation is ${facts.isolation}, so a blocked statement would not see the preceding commit: set it to "read committed" for this user (ALTER ROLE … SET) or in the connection options`,
    );
  if (!facts.complete && !create)
    refuse(
      `the lock tables are missing in the schema "${names.schema}": ${REMEDIES.SQL_TABLES_MISSING}`,
      'denied',
      'SQL_TABLES_MISSING',
    );
  const isNeeded = facts.due.some((change) => change.isNeeded);
  try {
    if (!facts.complete) await make(connection, names);
    else if (create && facts.due.some(({ isOurs }) => isOurs)) await change(connection, names, isNeeded);
  } catch (error) {
    if (!isBusy(error)) throw error;
    refuse(`its tables must be altered for this release, but ${messageOf(error)}`, 'unknown');
  }
  const left = isNeeded ? (await factsOf(connection, names)).due : [];
  const lack = left.find((change) => change.isNeeded);
  if (lack)
    refuse(
      `the table ${lack.table} is from an older release and lacks a column: have its owner, "${lack.owner}", run the migration, or this: ${lack.sql}`,
    );
  const missing = await missingRights(connection, names);
  if (missing.length > 0)
    refuse(
      `the user is not allowed to read and write ${missing.join(', ')}: GRANT SELECT, INSERT, UPDATE, DELETE`,
    );
  if (!(await mayExecute(connection, names)))
    refuse(
      `the user is not allowed to execute the functions "${names.schema}"."${names.name}_*": GRANT EXECUTE`,
    );
  return { relayed: typeof connection.processID === 'number' && connection.processID !== facts.process };
}

async function factsOf(connection: PostgresConnection, names: PostgresNames): Promise<Facts> {
  return (await ask(
    connection,
    `SELECT json_build_object(
       'version', current_setting('server_version_num')::integer, 'process', pg_backend_pid(),
       'isolation', current_setting('transaction_isolation'), 'recovering', pg_is_in_recovery(),
       'readOnly', current_setting('transaction_read_only')::boolean,
       'complete', ${isComplete(names)}, 'due', ${dueChanges(names)})::text`,
    [],
  )) as Facts;
}

/** A condition. Somebody may have dropped the tables and left the functions, or the other way round. */
function isComplete(names: PostgresNames): string {
  const tables = tablesOf(names).map(({ name }) => `to_regclass('${name}')`);
  // a look into a table hears of what others have made meanwhile
  return `num_nulls(${tables.join(', ')}) = 0
    AND EXISTS (SELECT FROM pg_proc WHERE oid = ${lastOf(names)})`;
}

/** The function that is made last. */
function lastOf({ sweep }: PostgresNames): string {
  return `to_regprocedure('${sweep}(text, integer)')`;
}

/**
 * Any number of processes may be here at once; the first one makes them, and the others find them made. The user's limits
 * are for steps, and would end that wait.
 */
async function make(connection: PostgresConnection, names: PostgresNames): Promise<void> {
  // one query is one transaction, at whose end the limits and the advisory lock go
  await connection.query(`SET LOCAL lock_timeout = 0; SET LOCAL statement_timeout = ${START_LIMIT_MS}; DO $make$ BEGIN
  PERFORM ${waitForOthers(names)};
  IF NOT (${isComplete(names)}) THEN
    EXECUTE $migration$${createPrivately(names, migrationOf(names))}$migration$;
  END IF;
END $make$`);
}

/** What the locks can do without is left to whoever is at it already. */
async function change(
  connection: PostgresConnection,
  names: PostgresNames,
  isNeeded: boolean,
): Promise<void> {
  const turn = waitForOthers(names);
  const condition = isNeeded ? `${turn} IS NOT NULL` : turn.replace('pg_', 'pg_try_');
  await connection.query(`SET LOCAL lock_timeout = 0; SET LOCAL statement_timeout = ${START_LIMIT_MS}; DO $make$ BEGIN
  IF ${condition} THEN
    EXECUTE $migration$${changeTables(names)}$migration$;
  END IF;
END $make$`);
}

async function missingRights(
  connection: PostgresConnection,
  names: PostgresNames,
): Promise<readonly string[]> {
  return (await ask(
    connection,
    `SELECT coalesce(json_agg(DISTINCT t), '[]')::text FROM unnest($1::text[]) AS t, unnest($2::text[]) AS r
      WHERE NOT has_table_privilege(t, r)`,
    [tablesOf(names).map(({ name }) => name), ['SELECT', 'INSERT', 'UPDATE', 'DELETE']],
  )) as readonly string[];
}

/** They are made together, so one speaks for all. */
async function mayExecute(connection: PostgresConnection, names: PostgresNames): Promise<boolean> {
  const text = `SELECT has_function_privilege(${lastOf(names)}, 'EXECUTE')::text`;
  return (await ask(connection, text, [])) as boolean;
}

async function ask(connection: PostgresConnection, text: string, values: unknown[]): Promise<unknown> {
  const { rows } = await connection.query({ text, values, rowMode: 'array' });
  const [first] = rows as [[string]];
  return JSON.parse(first[0]);
}
