/**
 * SQL that finds a row's latest version quickly despite MVCC bloat.
 *
 * While a snapshot is open, PostgreSQL keeps all later row versions, and `key = …` visits them oldest first. These
 * fragments scan backwards over an index on the key and an increasing column. Without that index they are slower but
 * still correct.
 */

/** The increasing column of a lock row. Any past time is valid there, and {@link anchor} advances it. */
const RISING = 'marked_until';
const LOCK_ORDER = ['key', RISING] as const;

/** The key column and an optional increasing column. */
type Order = readonly [column: string, rising?: string];

/** Follows the FROM of a SELECT without other conditions. A locking clause may follow. */
export function latest(alias: string, key: string, order: Order = LOCK_ORDER): string {
  const own = `${alias}.${order[0]}`;
  const down = order.map((column) => `${alias}.${column} DESC`).join(', ');
  return `WHERE ${own} >= ${key} AND ${own} <= ${key} ORDER BY ${down} LIMIT 1`;
}

/**
 * A condition for any statement. It is also false during a concurrent update, so lock the row first if that must not
 * look like a missing row.
 */
export function isLatest(table: string, alias: string, key: string, order: Order = LOCK_ORDER): string {
  return `${alias}.ctid = (SELECT n.ctid FROM ${table} AS n ${latest('n', key, order)}) AND ${alias}.${order[0]} = ${key}`;
}

/**
 * Moves the row ahead of all its old versions in the index. Ties are found in reverse heap order, which yields the
 * latest version only until the server reuses free space.
 */
export function anchor(table: string, key: string): string {
  return `UPDATE ${table} AS l SET ${RISING} = greatest(l.${RISING} + interval '1 microsecond', now() - interval '1 second')
 WHERE l.ctid = (SELECT n.ctid FROM ${table} AS n ${latest('n', key)} FOR NO KEY UPDATE SKIP LOCKED) RETURNING ''`;
}
