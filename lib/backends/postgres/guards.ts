/**
 * The SQL that lets lock requests respect open `fenceGuard` transactions.
 *
 * A guard holds FOR KEY SHARE on its lease's row. That admits ordinary updates, such as renewals and new waiters, and
 * excludes only FOR UPDATE, DELETE and a change of the key. The usual releases therefore begin with FOR UPDATE, and a
 * trigger covers every other change of owner. A table from an older release lacks the trigger until it is upgraded. A
 * guard on such a table holds FOR SHARE, which excludes every update.
 */
import { latest } from '../../storage/sql/postgres/latest.js';
import type { PostgresNames } from './postgres-names.js';
import { RELEASE_MARK } from './tables.js';

/** Matches the key's row if no other transaction has locked it, and keeps guards out until the commit. */
export function isUnguarded(lock: string, alias: string, key: string): string {
  return `${alias}.ctid = (SELECT n.ctid FROM ${lock} AS n ${latest('n', key)} FOR UPDATE SKIP LOCKED)`;
}

/** The unversioned name of the trigger, whose presence `fenceGuard` checks. */
export function guardTriggerName({ name }: Pick<PostgresNames, 'name'>): string {
  return `${name}_guards`;
}

/** Does not fire for a free row, nor for the frequent releases that mark themselves as having locked it. */
export function guardTrigger(names: PostgresNames): string {
  return `CREATE TRIGGER "${guardTriggerName(names)}" AFTER UPDATE OF owner ON ${names.lock} FOR EACH ROW
  WHEN (OLD.closed_until > '-infinity' AND (NEW.released IS NOT DISTINCT FROM OLD.released OR NOT starts_with(NEW.released, '${RELEASE_MARK}')))
  EXECUTE FUNCTION ${names.wait_for_guards}()`;
}
