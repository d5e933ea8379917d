/** Compiles one routine body to a PostgreSQL function or a MySQL procedure. */
import type { SqlDialect, SqlKind } from '../dialect.js';
import { COMMIT, ROLLBACK } from '../mysql/fragments.js';
import { BY_INDEX } from '../postgres/planner-settings.js';
import { LOCK_TIMEOUT } from '../postgres/lock-timeout.js';
import { typeOf } from './queues/tables.js';

/** An integer, an unbounded string, or a string of this maximum length. */
type Type = 'number' | 'long' | number;
type Typed = Readonly<Record<string, Type>>;

/**
 * A routine that runs as one transaction. The body uses MySQL syntax with only strings and integers. Differences come
 * from a {@link SqlDialect} or are rewritten for PostgreSQL.
 */
export interface Routine {
  readonly parameters: Typed;
  /** Initially NULL. */
  readonly variables: Typed;
  /** The fields of the cursor `given`, which iterates over the JSON parameter `p_doc`. */
  readonly cursorFields: Typed;
  readonly body: string;
}

/** The idempotent statement that creates the routine. */
export function definitionOf({ kind }: SqlDialect, name: string, routine: Routine): string {
  return { postgres: postgresFunction, mysql: mysqlProcedure }[kind](name, routine);
}

function listed(kind: SqlKind, types: Typed): readonly string[] {
  const textOf = (type: number | 'long'): string =>
    ({ postgres: 'text', mysql: typeOf('mysql', type) })[kind];
  return Object.entries(types).map(([one, type]) => `${one} ${type === 'number' ? 'BIGINT' : textOf(type)}`);
}

function postgresFunction(name: string, { parameters, variables, cursorFields, body }: Routine): string {
  const values = Object.values(cursorFields).map(
    (type, nth) => `(t.e->>${nth})${type === 'number' ? '::bigint' : ''}`,
  );
  const cursor = `given CURSOR FOR SELECT ${values.join(', ')} FROM jsonb_array_elements(p_doc) WITH ORDINALITY AS t(e, n) ORDER BY t.n`;
  const declared = [...listed('postgres', { ...variables, ...cursorFields }), cursor];
  return `CREATE OR REPLACE FUNCTION ${name}(${[...listed('postgres', parameters), 'p_doc jsonb'].join(', ')})
RETURNS SETOF text LANGUAGE plpgsql ${BY_INDEX} AS $$
#variable_conflict use_column
DECLARE
  ${declared.map((one) => `${one};`).join('\n  ')}
BEGIN${LOCK_TIMEOUT}
${forPostgres(body)}
END $$`;
}

function forPostgres(body: string): string {
  return body
    .replace(/\bSET ([a-z]_\w+) = /g, '$1 := ')
    .replace(/\bWHILE (.*) DO$/gm, 'WHILE $1 LOOP')
    .replaceAll('END WHILE', 'END LOOP')
    .replaceAll(' AS SIGNED)', ' AS BIGINT)');
}

function mysqlProcedure(name: string, { parameters, variables, cursorFields, body }: Routine): string {
  const fetched = Object.entries(cursorFields);
  const cursor = `given CURSOR FOR SELECT ${fetched.map(([one]) => `t.${one}`).join(', ')}
      FROM ${jsonTable('p_doc', cursorFields)} AS t ORDER BY t.n`;
  const declared = [...listed('mysql', { ...variables, ...cursorFields }), cursor];
  return `CREATE PROCEDURE IF NOT EXISTS ${name}(${[...listed('mysql', parameters), 'p_doc JSON'].join(', ')}) SQL SECURITY INVOKER
BEGIN
  DECLARE v_limit BIGINT DEFAULT @@SESSION.innodb_lock_wait_timeout;
  DECLARE EXIT HANDLER FOR SQLEXCEPTION
  BEGIN
    ${ROLLBACK};
    SET SESSION innodb_lock_wait_timeout = v_limit;
    RESIGNAL;
  END;
  SET SESSION innodb_lock_wait_timeout = LEAST(v_limit, 1);
  SET TRANSACTION ISOLATION LEVEL READ COMMITTED;
  START TRANSACTION;
  step: BEGIN
  ${declared.map((one) => `DECLARE ${one};`).join('\n  ')}
${body}
  END;
  ${COMMIT};
  SET SESSION innodb_lock_wait_timeout = v_limit;
END`;
}

/** MySQL: reads a JSON array of arrays as a table, with the row number in `n`. */
function jsonTable(document: string, fields: Typed): string {
  const columns = Object.entries(fields).map(
    ([one, type], nth) => `${one} ${columnType(type)} PATH '$[${nth}]'`,
  );
  return `JSON_TABLE(${document}, '$[*]' COLUMNS (n FOR ORDINALITY, ${columns.join(', ')}))`;
}

/** JSON_TABLE columns use the document's character set. */
function columnType(type: Type): string {
  if (type === 'number') return 'BIGINT';
  return type === 'long' ? 'MEDIUMTEXT' : `VARCHAR(${type})`;
}
