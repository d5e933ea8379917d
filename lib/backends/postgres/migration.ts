/** Assembles the PostgreSQL migration script. */
import { featureObjects } from '../../storage/sql/schema/registry.js';
import { withoutApiGrants } from './api-roles.js';
import { namedIn, type PostgresNames } from './postgres-names.js';
import { lockFunctions } from './routines/definitions.js';
import { changeTables } from './table-changes.js';
import { tables, tablesOf } from './tables.js';

/**
 * Returns an idempotent script that creates the lock tables and functions. Concurrent runs, each in one transaction,
 * are serialized, because PostgreSQL fails when two sessions create the same table.
 */
export function migrationOf(names: PostgresNames): string {
  return textOf(names, [tables(names), ...lockFunctions(names).map(({ definition }) => definition)]);
}

/**
 * The script for the objects of all features that a database lacks; '' if it has them all.
 *
 * @param has whether there is a table or a function of that full name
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
  return missing.length > 0 || isDue ? textOf(names, missing, (ddl) => withoutApiGrants(names, ddl)) : '';
}

function textOf(
  names: PostgresNames,
  parts: readonly string[],
  wrap = (ddl: readonly string[]): readonly string[] => ddl,
): string {
  const statements = [
    `SELECT ${migrationLock(names)};`,
    // A function may refer to a column that is added later in the script.
    "SELECT set_config('check_function_bodies', 'off', true);",
    // Last, because an altered table stays locked until the transaction ends.
    ...wrap([...parts, changeTables(names)]),
  ];
  return statements.map((statement) => statement.trim()).join('\n\n');
}

/** A transaction-level lock that serializes migrations. Unversioned, because all releases share the tables. */
export function migrationLock({ schema, name }: PostgresNames): string {
  return `pg_advisory_xact_lock(hashtextextended('nestjs-interlock ${schema}.${name}', 0))`;
}
