/**
 * The latest version of the row of a key, as SQL.
 *
 * While anybody keeps a snapshot open, the server can forget none of the versions that a row has had since, and a look-up
 * by `key = …` goes through all of them, the oldest first. So the latest is looked for from the other end of an index of the
 * key and something that rises now and then. Without that index it is found all the same, only later.
 */

/** What rises in the row of a lock: any time in the past will do there, and {@link anchor} sees to it. */
const RISING = 'marked_until';
const LOCK_ORDER = ['key', RISING] as const;

/** The column that is the key, and one that rises, where there is any. */
type Order = readonly [column: string, rising?: string];

/** Behind the FROM of a SELECT that has no other condition; it may lock the row, and wait for it. */
export function latest(alias: string, key: string, order: Order = LOCK_ORDER): string {
  const own = `${alias}.${order[0]}`;
  const down = order.map((column) => `${alias}.${column} DESC`).join(', ');
  return `WHERE ${own} >= ${key} AND ${own} <= ${key} ORDER BY ${down} LIMIT 1`;
}

/**
 * A condition for any statement, beside others. It fails as well when the row is changed by somebody else at this moment.
 * So where that must not be taken for "there is none", lock the row first.
 */
export function isLatest(table: string, alias: string, key: string, order: Order = LOCK_ORDER): string {
  return `${alias}.ctid = (SELECT n.ctid FROM ${table} AS n ${latest('n', key, order)}) AND ${alias}.${order[0]} = ${key}`;
}

/**
 * Puts the row before all versions that it has had. Among those that are equal there, the one that lies last in the table is
 * found first, and that is the latest until the server uses places again that were given free further ahead.
 */
export function anchor(table: string, key: string): string {
  return `UPDATE ${table} AS l SET ${RISING} = greatest(l.${RISING} + interval '1 microsecond', now() - interval '1 second')
 WHERE l.ctid = (SELECT n.ctid FROM ${table} AS n ${latest('n', key)} FOR NO KEY UPDATE SKIP LOCKED) RETURNING ''`;
}
