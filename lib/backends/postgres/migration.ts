/** Assembles the PostgreSQL migration script. */
import { featureObjects } from '../../storage/sql/schema/registry.js';
import { withoutApiGrants } from './api-roles.js';
import { repairFunctions } from './moved-functions.js';
import { namedIn, type PostgresNames } from './postgres-names.js';
import { lockFunctions } from './routines/definitions.js';
import { changeTables } from './table-changes.js';
import { tables, tablesOf } from './tables.js';

/**
 * Returns an idempotent script that creates the schema, lock tables and functions. Concurrent runs, each in one
 * transaction, are serialized, because PostgreSQL fails when two sessions create the same table.
 */
export function migrationOf(names: PostgresNames): string {
  return textOf(names, [tables(names), ...lockFunctions(names).map(({ definition }) => definition)]);
}

/**
 * The script for the objects of all features that a database lacks; '' if it has them all.
 *
 * @param has whether there is a table or a function of that full name
 * @param isDue whether an existing table or function must be changed
 */
export function differenceOf(names: PostgresNames, has: (name: string) => boolean, isDue: boolean): string {
  const missing = [
    ...(tablesOf(names).every(({ name }) => has(name)) ? [] : [tables(names)]),
    ...lockFunctions(names)
      .filter(({ name }) => !has(name))
      .map(({ definition }) => definition),
    ...featureObjects({ kind: 'postgres', nameOf: (part) => namedIn(names, part) })
      .filter(({ name }) => !has(name))
      .map(({ definition }) => `${definition};`),
  ];
  if (missing.length === 0 && !isDue) return '';
  return textOf(names, [...missing, repairFunctions(names)], (ddl) => withoutApiGrants(names, ddl));
}

function textOf(
  names: PostgresNames,
  parts: readonly string[],
  wrap = (ddl: readonly string[]): readonly string[] => ddl,
): string {
  const statements = [
    `SELECT ${migrationLock(names)};`,
    createSchema(names),
    // A function may refer to a column that is added later in the script.
    "SELECT set_config('check_function_bodies', 'off', true);",
    // Last, because an altered table stays locked until the transaction ends.
    ...wrap([...parts, changeTables(names)]),
  ];
  return statements.map((statement) => statement.trim()).join('\n\n');
}

/**
 * `IF NOT EXISTS` would need the privilege even for an existing schema. Without the privilege, the next statement
 * reports the missing schema. Another session may be creating it, since the migration lock covers one table prefix.
 */
function createSchema({ schema }: PostgresNames): string {
  return `DO $schema$ BEGIN
  IF to_regnamespace('"${schema}"') IS NULL THEN
    CREATE SCHEMA "${schema}";
  END IF;
EXCEPTION WHEN duplicate_schema OR unique_violation THEN
  -- Reading a catalog table refreshes the cache with the other session's schema.
  PERFORM FROM pg_namespace;
WHEN insufficient_privilege THEN
  NULL;
END $schema$;`;
}

/** A transaction-level lock that serializes migrations. Unversioned, because all releases share the tables. */
export function migrationLock({ schema, name }: PostgresNames): string {
  return `pg_advisory_xact_lock(hashtextextended('nestjs-interlock ${schema}.${name}', 0))`;
}
