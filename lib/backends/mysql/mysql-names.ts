/** The names of the lock tables and procedures on MySQL. */
import { checkName, checkSchema, DEFAULT_NAME } from '../shared/sql/sql-names.js';

/** A change to any procedure increments it for all, so that two releases can share one database. */
export const VERSION = 11;
/** Newest first. They take the same parameters, and serve a process that cannot install the current procedures. */
export const PREVIOUS_VERSIONS = [10, 9, 8, 7] as const;
export type RoutineVersion = typeof VERSION | (typeof PREVIOUS_VERSIONS)[number];

export const TABLES = ['lock', 'holder', 'waiter', 'gone', 'floor'] as const;

type TableNames = Readonly<Record<(typeof TABLES)[number], string>>;

/** The qualified, quoted names of the tables, and what determines the names of the procedures. */
export interface MysqlNames extends TableNames {
  /** Undefined for the connection's database. */
  readonly schema: string | undefined;
  readonly name: string;
  readonly version: RoutineVersion;
}

/** @throws LockConfigurationError if a name is invalid */
export function mysqlNames(schema?: unknown, name: unknown = DEFAULT_NAME): MysqlNames {
  return namesIn(schema === undefined ? undefined : checkSchema(schema), checkName(name));
}

/** @param schema any name that the server allows; not validated */
export function namesIn(
  schema: string | undefined,
  name: string,
  version: RoutineVersion = VERSION,
): MysqlNames {
  const tables = TABLES.map((table) => [table, namedIn({ schema, name }, table)]);
  return { schema, name, version, ...(Object.fromEntries(tables) as TableNames) };
}

/** Returns the qualified, quoted name of a lock procedure. */
export function procedureName(names: MysqlNames, procedure: string): string {
  // Beside the older versions, this one is optional and has another name.
  if (procedure === 'batch_uncontended' && names.version <= 8) return namedIn(names, 'batch_v1');
  return namedIn(names, `${procedure}_v${names.version}`);
}

/** Returns the qualified, quoted name of a table or routine. */
export function namedIn({ schema, name }: Pick<MysqlNames, 'schema' | 'name'>, suffix: string): string {
  const database = schema === undefined ? '' : `\`${schema.replaceAll('`', '``')}\`.`;
  return `${database}\`${name}_${suffix}\``;
}
