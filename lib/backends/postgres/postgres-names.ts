/** The names of the lock tables and functions on PostgreSQL. */
import { checkName, checkSchema, DEFAULT_NAME } from '../shared/sql/sql-names.js';

/** Incremented when a function changes, so that two releases can share one schema. */
const VERSION = 'v5';

export const TABLES = ['lock', 'holder', 'waiter', 'line', 'gone', 'floor'] as const;
const FUNCTIONS = [
  'abandon',
  'claim',
  'contend',
  'count',
  'evict',
  'free',
  'leave',
  'orphan',
  'pass',
  'purge',
  'release',
  'renew',
  'stay',
  'sweep',
  'turn',
  'wake',
] as const;

type Names = Readonly<Record<(typeof TABLES)[number] | (typeof FUNCTIONS)[number], string>>;

/** The qualified, quoted names of the tables and functions. */
export interface PostgresNames extends Names {
  readonly schema: string;
  readonly name: string;
}

/** @throws LockConfigurationError if a name is invalid */
export function postgresNames(schema: unknown = 'public', name: unknown = DEFAULT_NAME): PostgresNames {
  const names = { schema: checkSchema(schema), name: checkName(name) };
  const full = (suffix: string): string => namedIn(names, suffix);
  const all = [
    ...TABLES.map((table) => [table, full(table)]),
    ...FUNCTIONS.map((verb) => [verb, full(`${verb}_${VERSION}`)]),
  ];
  return { ...names, ...(Object.fromEntries(all) as Names) };
}

/** The qualified, quoted name of a table or routine beside the lock tables. */
export function namedIn({ schema, name }: Pick<PostgresNames, 'schema' | 'name'>, suffix: string): string {
  return `"${schema}"."${name}_${suffix}"`;
}
