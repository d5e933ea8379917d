import { checkName, checkSchema, DEFAULT_NAME } from '../shared/sql/sql-names.js';

/** A change of the procedures gets a number of its own, so that two releases of the package can share one database. */
const VERSION = 'v7';

export const TABLES = ['lock', 'holder', 'waiter', 'gone', 'floor'] as const;
export const PROCEDURES = [
  'abandon',
  'abandon_step',
  'claim',
  'claim_step',
  'count',
  'enter',
  'evict',
  'evict_step',
  'leave',
  'pass',
  'pass_step',
  'rejoin',
  'release',
  'release_step',
  'renew',
  'renew_step',
  'settle',
  'sleep',
  'stay',
  'stay_step',
  'sweep',
  'sweep_step',
  'turn',
  'wake',
] as const;

type Names = Readonly<Record<(typeof TABLES)[number] | (typeof PROCEDURES)[number], string>>;

/** The tables and procedures, each by its full and quoted name. */
export interface MysqlNames extends Names {
  /** Undefined: that of the connection. */
  readonly schema: string | undefined;
  readonly name: string;
}

/** @throws LockConfigurationError that says which name is wrong, and how */
export function mysqlNames(schema?: unknown, name: unknown = DEFAULT_NAME): MysqlNames {
  return namesIn(schema === undefined ? undefined : checkSchema(schema), checkName(name));
}

/** @param schema may be called whatever a server allows */
export function namesIn(schema: string | undefined, name: string): MysqlNames {
  const names = { schema, name };
  const full = (suffix: string): string => namedIn(names, suffix);
  const all = [
    ...TABLES.map((table) => [table, full(table)]),
    ...PROCEDURES.map((verb) => [verb, full(`${verb}_${VERSION}`)]),
  ];
  return { ...names, ...(Object.fromEntries(all) as Names) };
}

/** The full and quoted name of a table or routine. */
export function namedIn({ schema, name }: Pick<MysqlNames, 'schema' | 'name'>, suffix: string): string {
  const database = schema === undefined ? '' : `\`${schema.replaceAll('`', '``')}\`.`;
  return `${database}\`${name}_${suffix}\``;
}
