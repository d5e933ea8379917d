/**
 * Finds and repairs functions that name another schema. PostgreSQL stores their bodies as text, which neither
 * `ALTER SCHEMA … RENAME` nor a restore changes.
 */
import { scripts as queueScripts } from '../../storage/sql/schema/queues/postgres/scripts.generated.js';
import { QUEUE_TABLES } from '../../storage/sql/schema/queues/definitions.js';
import { SCHEDULES } from '../../storage/sql/schema/schedules.js';
import { storedVersionPattern, TABLES, VERSION, type PostgresNames } from './postgres-names.js';
import { scripts as lockScripts } from './routines/scripts.generated.js';

/** A schema that an older release created may still have these, because functions are never dropped. */
const FORMER_FUNCTIONS = [
  'commit_and_notify',
  'contend',
  'count',
  'evict',
  'exclude',
  'free',
  'guarded',
  'leave',
  'orphan',
  'purge',
  'queue_listen',
  'queue_tell',
  'wake',
];

/** Listed by name, because the application's own functions, or those of another `name`, may share the prefix. */
const FUNCTIONS = [
  ...Object.keys(lockScripts),
  ...Object.keys(queueScripts).map((routine) => `queue_${routine}`),
  'schedule_apply',
  'schedule_write',
  ...FORMER_FUNCTIONS,
];

const ANY_FUNCTION = `(?:${FUNCTIONS.join('|')})`;
/** The tables and functions to which the bodies of those functions refer. */
const OBJECTS = [
  ...TABLES,
  ...[...QUEUE_TABLES, SCHEDULES].map(({ part }) => part),
  `${ANY_FUNCTION}_v[0-9]+`,
];

type Namespace = Pick<PostgresNames, 'schema' | 'name'>;

/** A schema that functions name instead of their own. */
export interface Origin {
  readonly schema: string;
  /** Whether the lock functions in use are among them, and this user cannot reach the locks there. */
  readonly breaksLocks: boolean;
}

/** A pattern for the qualified name of one of our tables or functions. It captures the schema, and the rest after the prefix. */
function referencePattern({ name }: Namespace): string {
  return `'"([^"]+)"[.]"${name}_(${OBJECTS.join('|')})"'`;
}

/** Covers all features and versions, because a trigger keeps calling the version of the function that it was created with. */
function selectMoved(names: Namespace): string {
  const { schema, name } = names;
  const foreignText = `replace(prosrc, '"${schema}"."${name}_', '')`;
  return `SELECT oid, proname, proowner, substring(${foreignText} FROM ${referencePattern(names)}) AS origin FROM pg_proc
     WHERE pronamespace = to_regnamespace('"${schema}"') AND proname ~ '^${name}_${ANY_FUNCTION}${storedVersionPattern(name)}$'
       AND strpos(${foreignText}, '"."${name}_') > 0 AND ${foreignText} ~ ${referencePattern(names)}`;
}

/** An SQL expression for an {@link Origin} as JSON; NULL if all functions name their own schema. */
export function originOf(names: PostgresNames): string {
  const sweep = `'${names.name}_sweep_v${VERSION}'`;
  // A lookup by qualified name would fail in a schema that the user may not use.
  const isReachable = `EXISTS (SELECT FROM pg_namespace AS n
      JOIN pg_class AS c ON c.relnamespace = n.oid AND c.relname = '${names.name}_lock'
      JOIN pg_proc AS p ON p.pronamespace = n.oid AND p.proname = moved.proname
     WHERE n.nspname = moved.origin AND has_schema_privilege(n.oid, 'USAGE')
       AND has_table_privilege(c.oid, 'UPDATE') AND has_function_privilege(p.oid, 'EXECUTE'))`;
  return `(SELECT json_build_object('schema', origin, 'breaksLocks', proname = ${sweep} AND NOT ${isReachable})
    FROM (${selectMoved(names)}) AS moved ORDER BY proname = ${sweep} DESC LIMIT 1)`;
}

/** Returns a statement that recreates such functions of this role with their own schema. They keep their grants. */
export function repairFunctions(names: Namespace): string {
  return `DO $repair$
DECLARE
  v_function oid;
BEGIN
  -- A function may refer to a table that a feature has yet to create.
  PERFORM set_config('check_function_bodies', 'off', true);
  FOR v_function IN SELECT oid FROM (${selectMoved(names)}) AS moved WHERE pg_has_role(proowner, 'USAGE')
  LOOP
    EXECUTE regexp_replace(pg_get_functiondef(v_function), ${referencePattern(names)}, E'"${names.schema}"."${names.name}_\\\\2"', 'g');
  END LOOP;
END $repair$;`;
}
