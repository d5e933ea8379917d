import type { PostgresNames } from './postgres-names.js';
import { tablesOf } from './tables.js';

/** What a table lacks that an older release made. */
export interface TableChange {
  readonly table: string;
  readonly sql: string;
  /** Whether the locks cannot do without. */
  readonly isNeeded: boolean;
  /** Who may make it. */
  readonly owner: string;
  readonly isOurs: boolean;
}

/**
 * Whoever wants to change a table waits until nobody uses it, and all others wait behind him. So he waits for so long, lets
 * them go on, and tries again.
 */
const TRY_MS = 20;
const PAUSE_MS = 80;
const TRIES = 25;
/** For what only makes the locks faster. */
const OPTIONAL_TRIES = 5;

/** By which the latest version of a row is found, however many there were. */
const RISING = [
  ['lock', 'marked_until'],
  ['line', 'front'],
] as const;

/** As rows; none of tables that are missing. It looks into the catalogue alone. */
function due(names: PostgresNames): string {
  const { lock } = names;
  const indexes = RISING.map(([table, column]) => {
    const index = `${names.name}_${table}_latest`;
    const sql = `CREATE INDEX "${index}" ON ${names[table]} (key, ${column})`;
    return `('${names[table]}', ${literal(sql)}, '"${names.schema}"."${index}"')`;
  });
  const columns = tablesOf(names).flatMap(({ name, columns: all }) =>
    Object.entries(all).map(([column, type]) => `('${name}', '${column}', ${literal(type)})`),
  );
  return `SELECT d.*, pg_get_userbyid(c.relowner)::text AS owner, pg_has_role(c.relowner, 'USAGE') AS ours FROM (
    SELECT v.relation, format('ALTER TABLE %s ADD COLUMN %s %s', v.relation, v.name, v.type) AS sql, true AS needed
      FROM (VALUES ${columns.join(', ')}) AS v (relation, name, type)
     WHERE NOT EXISTS (SELECT FROM pg_attribute AS a WHERE a.attrelid = to_regclass(v.relation) AND a.attname = v.name)
    UNION ALL
    SELECT '${lock}', ${literal(orphans(names))}, false
     WHERE NOT EXISTS (SELECT FROM pg_trigger AS t WHERE t.tgrelid = to_regclass('${lock}') AND t.tgname = '${names.name}_orphans')
    UNION ALL
    SELECT i.relation, i.sql, false FROM (VALUES ${indexes.join(', ')}) AS i (relation, sql, name)
     WHERE to_regclass(i.name) IS NULL
  ) AS d JOIN pg_class AS c ON c.oid = to_regclass(d.relation)`;
}

/**
 * Holders and waiters go with the row of the lock: who deletes that by hand leaves no reader behind whom nobody sees.
 * Older releases have foreign keys for it, by which the server looks for the row of the lock whenever somebody joins the
 * line, and goes through all its versions.
 */
function orphans({ lock, holder, waiter, orphan, name }: PostgresNames): string {
  return `CREATE TRIGGER "${name}_orphans" AFTER DELETE ON ${lock} FOR EACH ROW EXECUTE FUNCTION ${orphan}();
CREATE TRIGGER "${name}_all_orphans" AFTER TRUNCATE ON ${lock} EXECUTE FUNCTION ${orphan}();
ALTER TABLE ${holder} DROP CONSTRAINT IF EXISTS "${name}_holder_key_fkey";
ALTER TABLE ${waiter} DROP CONSTRAINT IF EXISTS "${name}_waiter_key_fkey"`;
}

/** A value: all of them as JSON, each a {@link TableChange}. */
export function dueChanges(names: PostgresNames): string {
  return `(SELECT coalesce(json_agg(json_build_object(
    'table', relation, 'sql', sql, 'isNeeded', needed, 'owner', owner, 'isOurs', ours)), '[]') FROM (${due(names)}) AS due)`;
}

/**
 * Brings the tables of older releases up to today's, all in one short try or none. Tables of others are left alone. Fails
 * with 55P03 when somebody uses a table for so long that what the locks need could not be added.
 */
export function changeTables(names: PostgresNames): string {
  return `
DO $change$
DECLARE
  v_due record;
  v_needed boolean;
  v_limit text := current_setting('lock_timeout');
BEGIN
  FOR v_try IN 1..${TRIES} LOOP
    v_needed := false;
    BEGIN
      PERFORM set_config('lock_timeout', '${TRY_MS}', true);
      FOR v_due IN SELECT * FROM (${due(names)}) AS due
                WHERE due.ours AND (due.needed OR v_try <= ${OPTIONAL_TRIES}) ORDER BY due.needed DESC LOOP
        v_needed := v_needed OR v_due.needed;
        EXECUTE v_due.sql;
      END LOOP;
      EXIT;
    EXCEPTION WHEN lock_not_available OR deadlock_detected THEN
      IF v_try = ${TRIES} AND v_needed THEN
        RAISE lock_not_available USING MESSAGE = format('%s is locked by a long transaction, so this statement could not run: %s', v_due.relation, v_due.sql);
      END IF;
      PERFORM pg_sleep(${PAUSE_MS / 1_000});
    END;
  END LOOP;
  PERFORM set_config('lock_timeout', v_limit, true);
END $change$;`;
}

function literal(text: string): string {
  return `'${text.replaceAll("'", "''")}'`;
}
