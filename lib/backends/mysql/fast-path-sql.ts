/** The single UPDATE statements of the MySQL fast path. */
import type { FastVerb } from '../shared/sql/fast-path.js';
import { procedureName, type MysqlNames } from './mysql-names.js';
import { NOW } from '../../storage/sql/mysql/fragments.js';

/** The driver would round a larger insert ID. */
const EXACT = `fence < ${Number.MAX_SAFE_INTEGER}`;

/** Reserves fencing tokens for the holder and returns the first as the insert ID. Parameters: count, key, owner. */
export function reserveSql({ lock }: MysqlNames): string {
  return `UPDATE ${lock} SET fence = LAST_INSERT_ID(GREATEST(fence + 1, ${NOW})) + CAST(? AS SIGNED) - 1
 WHERE \`key\` = ? AND owner = ? AND lingers = 0 AND lease_until > ${NOW} AND @@autocommit = 1 AND ${EXACT}`;
}

/**
 * The part of a release after `SET`. Keeps the owner, because a row of unchanged length is updated in place. The next
 * claim cleans up the wait queue.
 */
export function releaseClause(key: string, owner: string): string {
  return `released = IF(crowded, owner, released), lease_until = 0 * LAST_INSERT_ID(crowded),
       closed_until = 0 WHERE ${rowOf(key)} AND ${heldBy(owner)}`;
}

/**
 * Selects a key's row in an UPDATE that must not wait for it unless its committed version matches. InnoDB checks that
 * only under READ COMMITTED, and not in a lookup by unique key. No key character sorts below the exclamation mark.
 */
export function keyRange(key: string): string {
  return `\`key\` >= ${key} AND \`key\` < CONCAT(${key}, '!')`;
}

/** A session without autocommit would keep the change in an open transaction. */
function rowOf(key: string): string {
  return `\`key\` = ${key} AND @@autocommit = 1`;
}

function heldBy(owner: string): string {
  return `owner = ${owner} AND lingers = 0 AND lease_until > ${NOW}`;
}

/**
 * Each statement autocommits or has no effect, and depends only on the lock row. Its insert ID is the fencing token or,
 * for a release, whether the key may have waiters. A claim takes its key twice, and skips an expired lease, whose row a
 * guard may have locked.
 */
export function fastPathSql(names: MysqlNames): Readonly<Record<FastVerb, string>> {
  const { lock } = names;
  const uncontended = `${rowOf('?')} AND crowded = 0`;
  const take = `fence = LAST_INSERT_ID(GREATEST(fence + 1, ${NOW})), owner = ?, lingers = 0,
       lease_until = ${NOW} + CAST(? AS SIGNED), closed_until = ${NOW} + CAST(? AS SIGNED)`;
  const update = (verb: FastVerb): string =>
    // The comment identifies the statement in the process list.
    `UPDATE /* ${procedureName(names, verb).replaceAll('`', '')} */ ${lock} SET`;
  return {
    claim: `${update('claim')} ${take} WHERE ${keyRange('?')} AND @@autocommit = 1 AND crowded = 0
   AND (closed_until = 0 OR (lingers AND closed_until <= ${NOW})) AND ${EXACT} LIMIT 1`,
    pass: `${update('pass')} released = owner, ${take} WHERE ${uncontended} AND ${heldBy('?')} AND ${EXACT}`,
    release: `${update('release')} ${releaseClause('?', '?')}`,
  };
}
