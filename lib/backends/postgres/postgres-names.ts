/** The names of the lock tables and functions on PostgreSQL. */
import { checkName, checkSchema, DEFAULT_NAME, MAX_NAME_LENGTH } from '../shared/sql/sql-names.js';

/** Incremented when a function changes, so that two releases can share one schema. */
const VERSION = 8;
/** They have the same parameters, and serve a process that cannot install the current functions. Newest first. */
const PREVIOUS_VERSIONS = [7, 6, 5] as const;
/** The first version that has the guard trigger, and marks releases for it. */
const GUARD_TRIGGER_VERSION = 6;
/** The first version that has `batch`, and the current names. */
const BATCH_VERSION = 7;

export const TABLES = ['lock', 'holder', 'waiter', 'line', 'gone', 'floor'] as const;

/** The functions that statements and triggers call. The others in `routines/` are called by these. */
const FUNCTIONS = [
  'abandon',
  'batch',
  'batch_key',
  'claim',
  'clean_up',
  'delete_orphans',
  'pass',
  'release',
  'renew',
  'stay',
  'sweep',
  'turn',
  'wait_for_guards',
] as const;

/** The names that differ before {@link BATCH_VERSION}. */
const PREVIOUS_NAMES: Readonly<Record<string, string>> = {
  clean_up: 'free',
  delete_orphans: 'orphan',
  wait_for_guards: 'exclude',
};

type Names = Readonly<Record<(typeof TABLES)[number] | (typeof FUNCTIONS)[number], string>>;

/** The qualified, quoted names of the tables and functions. */
export interface PostgresNames extends Names {
  readonly schema: string;
  readonly name: string;
  readonly version: number;
  /** Whether the functions are those of an older release. */
  readonly isPrevious: boolean;
  readonly hasBatch: boolean;
  readonly hasGuardTrigger: boolean;
}

/** @throws LockConfigurationError if a name is invalid */
export function postgresNames(schema: unknown = 'public', name: unknown = DEFAULT_NAME): PostgresNames {
  return namesOf(checkSchema(schema), checkName(name), VERSION);
}

/** Returns the names of each version that can replace the current one, in order of preference. */
export function previousNames({ schema, name }: PostgresNames): readonly PostgresNames[] {
  return PREVIOUS_VERSIONS.map((version) => namesOf(schema, name, version));
}

function namesOf(schema: string, name: string, version: number): PostgresNames {
  const isPrevious = version !== VERSION;
  const hasBatch = version >= BATCH_VERSION;
  const names = {
    schema,
    name,
    version,
    isPrevious,
    hasBatch,
    hasGuardTrigger: version >= GUARD_TRIGGER_VERSION,
  };
  const all = [
    ...TABLES.map((table) => [table, namedIn(names, table)]),
    ...FUNCTIONS.map((part) => [part, functionName(names, (!hasBatch && PREVIOUS_NAMES[part]) || part)]),
  ];
  return { ...names, ...(Object.fromEntries(all) as Names) };
}

/** The qualified, quoted name of a lock function. */
export function functionName(
  names: Pick<PostgresNames, 'schema' | 'name' | 'version'>,
  part: string,
): string {
  return namedIn(names, `${part}_v${names.version}`);
}

/** The qualified, quoted name of a table or routine beside the lock tables. */
export function namedIn({ schema, name }: Pick<PostgresNames, 'schema' | 'name'>, suffix: string): string {
  return `"${schema}"."${name}_${suffix}"`;
}

/**
 * A pattern for the version suffix of a name in the catalog. With the longest prefix, the name of `queue_expect_commits`
 * has 64 characters, and the server stores it without its version number.
 */
export function storedVersionPattern(name: string): string {
  return name.length === MAX_NAME_LENGTH ? '_v[0-9]*' : '_v[0-9]+';
}
