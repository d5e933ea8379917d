/** Queries that list and inspect locks on MySQL, and the conversion of their rows to the common JSON format. */
import type { MysqlNames } from './mysql-names.js';
import { NOW } from '../../storage/sql/mysql/fragments.js';
import { WAITER_TTL_US } from './tables.js';

const HEARTBEAT_CUTOFF = `${NOW} - ${WAITER_TTL_US}`;

/** Returns the conditions that the lock `l` has waiters, and that it has shared or semaphore holders. */
function usageConditions({ holder, waiter }: MysqlNames): readonly [waits: string, holds: string] {
  return [
    `EXISTS (SELECT 1 FROM ${waiter} AS w WHERE w.\`key\` = l.\`key\` AND w.seen_at > ${HEARTBEAT_CUTOFF})`,
    `EXISTS (SELECT 1 FROM ${holder} AS h WHERE h.\`key\` = l.\`key\` AND h.closed_until > ${NOW})`,
  ];
}

/** Selects the held or awaited keys in a range, each with a flag for waiters. */
export function keysStatement(names: MysqlNames): string {
  const [waits, holds] = usageConditions(names);
  return `SELECT CONCAT(l.\`key\`, IF(l.crowded = 1 AND ${waits}, ' 1', ' 0')) FROM ${names.lock} AS l
    WHERE l.\`key\` >= ? AND l.\`key\` <= ? AND (l.closed_until > ${NOW} OR l.crowded = 1 AND (${waits} OR ${holds}))
    ORDER BY l.\`key\` LIMIT ?`;
}

/**
 * Selects one row per holder and waiter of the locks in a key range or list. Not a procedure, because MariaDB 10.11
 * segfaults when one repeatedly aggregates these rows as JSON. The cause is unknown: small procedures of the same shape
 * do not reproduce it.
 */
export function listStatement(names: MysqlNames, verb: 'list' | 'inspect'): string {
  const { lock, holder, waiter } = names;
  const [waits, holds] = usageConditions(names);
  const which = verb === 'list' ? 'l.`key` >= ? AND l.`key` <= ?' : 'l.`key` IN (?)';
  const page = `(SELECT l.\`key\` FROM ${lock} AS l WHERE ${which}
      AND (l.closed_until > ${NOW} OR l.crowded = 1 AND (${waits} OR ${holds}))
      ${verb === 'list' ? 'ORDER BY l.`key` LIMIT ?' : ''}) AS page`;
  const holders = (table: string, kind: string): string => `
    SELECT page.\`key\`, 1, ${kind}, t.owner, CAST(t.fence AS CHAR), CEILING((t.lease_until - ${NOW}) / 1000),
           CEILING((t.closed_until - ${NOW}) / 1000), t.lingers
      FROM ${page} JOIN ${table} AS t ON t.\`key\` = page.\`key\` AND t.closed_until > ${NOW}`;
  return `${holders(lock, "'e 1 1'")}
  UNION ALL ${holders(holder, "CONCAT_WS(' ', t.mode, t.take, t.permits)")}
  UNION ALL
    SELECT page.\`key\`, 0, CONCAT_WS(' ', t.mode, t.take, t.permits), t.owner, CAST(t.ticket AS CHAR), 0, 0, 0
      FROM ${page} JOIN ${waiter} AS t ON t.\`key\` = page.\`key\` AND t.seen_at > ${HEARTBEAT_CUTOFF}`;
}

/** A holder with its fencing token, or a waiter with its ticket. */
export type Row = readonly [
  key: string,
  holds: unknown,
  kind: string,
  owner: string,
  number: string,
  leaseMs: unknown,
  closedMs: unknown,
  lingers: unknown,
];

/** Returns one JSON string per lock in key order, as PostgreSQL does. */
export function listOf(rows: readonly Row[]): readonly string[] {
  const byKey = Map.groupBy(rows, ([key]) => key);
  const keys = [...byKey.keys()].sort((a, b) => (a < b ? -1 : 1));
  return keys.map((key) => JSON.stringify(lockOf(key, byKey.get(key) ?? [])));
}

function lockOf(key: string, rows: readonly Row[]): object {
  const inOrder = rows.toSorted((a, b) => (BigInt(a[4]) < BigInt(b[4]) ? -1 : 1));
  const waiters = inOrder.filter(([, holds]) => Number(holds) === 0);
  const [first] = waiters;
  const [mode, , permits] = first?.[2].split(' ') ?? [];
  return {
    key,
    waiting: waiters.length,
    first: first ? [mode, Number(permits)] : null,
    holders: inOrder.filter(([, holds]) => Number(holds) === 1).map(holderOf),
  };
}

function holderOf([, , kind, owner, fence, leaseMs, closedMs, lingers]: Row): object {
  const [mode, take, permits] = kind.split(' ');
  return {
    owner,
    mode,
    take: Number(take),
    permits: Number(permits),
    fence,
    leaseMs: Number(leaseMs),
    closedMs: Number(closedMs),
    lingers: Number(lingers) === 1,
  };
}
