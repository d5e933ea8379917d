import { featureObjects } from '../../sql/schema/registry.js';
import { withoutApiGrants } from './api-roles.js';
import { claim, contend, pass } from './functions/claiming.js';
import { count } from './functions/counting.js';
import { abandon, evict, free, leave, purge, release, wake } from './functions/leaving.js';
import { renew, stay, sweep, turn } from './functions/staying.js';
import { orphan } from './functions/orphan.js';
import { namedIn, type PostgresNames } from './postgres-names.js';
import { changeTables } from './table-changes.js';
import { tables, tablesOf } from './tables.js';

/** The functions, in the order in which they can be made. */
const FUNCTIONS = {
  count,
  purge,
  wake,
  free,
  contend,
  claim,
  leave,
  release,
  pass,
  abandon,
  evict,
  renew,
  stay,
  turn,
  orphan,
  sweep,
};

/**
 * Everything that the locks need in a database, as one text; harmless where it is there already. Those who run it at the
 * same time come one after another, each in one transaction: PostgreSQL fails when two make the same table at once.
 */
export function migrationOf(names: PostgresNames): string {
  return textOf(names, [tables(names), ...Object.values(FUNCTIONS).map((part) => part(names))]);
}

/**
 * The script for the objects of all features that a database lacks; '' if it has them all.
 *
 * @param has whether there is a table or a function of that full name
 */
export function differenceOf(names: PostgresNames, has: (name: string) => boolean, isDue: boolean): string {
  const missing = [
    ...(tablesOf(names).every(({ name }) => has(name)) ? [] : [tables(names)]),
    ...Object.entries(FUNCTIONS)
      .filter(([verb]) => !has(names[verb as keyof typeof FUNCTIONS]))
      .map(([, part]) => part(names)),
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
    `SELECT ${waitForOthers(names)};`,
    // a function may ask for a column that is added behind it
    "SELECT set_config('check_function_bodies', 'off', true);",
    // table changes come last, because a table that is changed is closed until the end of the transaction
    ...wrap([...parts, changeTables(names)]),
  ];
  return statements.map((statement) => statement.trim()).join('\n\n');
}

/** Until the end of the transaction. Releases of the package share the tables, so no version is in it. */
export function waitForOthers({ schema, name }: PostgresNames): string {
  return `pg_advisory_xact_lock(hashtextextended('nestjs-interlock ${schema}.${name}', 0))`;
}
