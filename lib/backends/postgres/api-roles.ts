/** Keeps the package's tables and routines inaccessible to the roles of HTTP APIs such as Supabase's. */
import type { PostgresConnection } from './postgres-client.js';
import { storedVersionPattern, TABLES, type PostgresNames } from './postgres-names.js';

type Namespace = Pick<PostgresNames, 'schema' | 'name'>;

/** The roles under which the HTTP APIs of Supabase, Neon and PostgREST run their clients' requests. */
const API_ROLES = `('anon', 'anonymous', 'authenticated', 'web_anon')`;
/** A session variable, so that it also works in a script that runs without a transaction. */
const EXISTING = `'interlock.existing_objects'`;

/** A query for the tables, sequences and routines of all features. Only the lock and job tables have no version suffix. */
function ownObjects({ schema, name }: Namespace): string {
  return `SELECT o.* FROM (
      SELECT oid, relnamespace AS schema, relname AS name, relowner AS owner, relacl AS acl, 'TABLE' AS kind
        FROM pg_class WHERE relkind IN ('r', 'p', 'S')
      UNION ALL SELECT oid, pronamespace, proname, proowner, proacl, 'ROUTINE' FROM pg_proc
    ) AS o WHERE o.schema = to_regnamespace('"${schema}"')
      AND o.name ~ '^${name}_(${TABLES.join('|')}|jobs|[a-z_]+${storedVersionPattern(name)})(_[a-z_]+_seq){0,1}$'`;
}

/**
 * Surrounds DDL with two statements that revoke the default privileges of API roles on the objects that it
 * creates. Existing objects keep their grants, which may be deliberate. Run all statements in one session.
 */
export function withoutApiGrants(names: Namespace, statements: readonly string[]): readonly string[] {
  const before = `DO $existing$ BEGIN
  PERFORM set_config(${EXISTING}, ARRAY(SELECT oid FROM (${ownObjects(names)}) AS o)::text, false);
END $existing$;`;
  const after = `DO $revoke$
DECLARE
  v record;
BEGIN
  FOR v IN SELECT DISTINCT o.oid, o.kind, r.rolname FROM (${ownObjects(names)}) AS o, aclexplode(o.acl) AS a, pg_roles AS r
    WHERE r.oid = a.grantee AND r.rolname IN ${API_ROLES} AND r.oid <> o.owner AND pg_has_role(o.owner, 'USAGE')
      AND o.oid <> ALL (nullif(current_setting(${EXISTING}, true), '')::oid[])
  LOOP
    EXECUTE format('REVOKE ALL ON %s %s FROM %I', v.kind,
      CASE v.kind WHEN 'TABLE' THEN v.oid::regclass::text ELSE v.oid::regprocedure::text END, v.rolname);
  END LOOP;
  PERFORM set_config(${EXISTING}, '', false);
END $revoke$;`;
  return [before, ...statements, after];
}

/** Returns {@link withoutApiGrants} as a single atomic statement. */
export function createPrivately(names: Namespace, ddl: string): string {
  const script = withoutApiGrants(names, [`${ddl}\n;`]).join('\n');
  return `DO $private$ BEGIN EXECUTE $ddl$${script}$ddl$; END $private$`;
}

/** Returns a warning if API roles can access the tables. Routines have only their caller's privileges. */
export async function exposureWarning(
  connection: PostgresConnection,
  names: Namespace,
): Promise<string | undefined> {
  const { rows } = await connection.query({
    text: `SELECT string_agg(DISTINCT r.rolname::text, ', '), string_agg(DISTINCT format('%I.%I', '${names.schema}', o.name), ', '),
        bool_or(has_table_privilege('public', c.oid, $1))::text
      FROM (${ownObjects(names)}) AS o JOIN pg_class AS c ON c.oid = o.oid AND o.kind = 'TABLE', pg_roles AS r
     WHERE r.rolname IN ${API_ROLES} AND r.rolname <> current_user AND c.relkind <> 'S' AND NOT c.relrowsecurity
       AND has_schema_privilege(r.oid, o.schema, 'USAGE') AND has_table_privilege(r.oid, c.oid, $1)`,
    values: ['SELECT, INSERT, UPDATE, DELETE'],
    rowMode: 'array',
  });
  const [[roles, tables, isPublic] = []] = rows as (string | null)[][];
  if (!roles) return undefined;
  const grantees = isPublic === 'true' ? `PUBLIC, ${roles}` : roles;
  return `The lock tables are accessible to ${roles}, so clients of an HTTP API such as Supabase's may read or change them. Have their owner run: REVOKE ALL ON ${tables} FROM ${grantees};`;
}
