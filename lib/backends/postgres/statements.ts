/** The PostgreSQL statement for each lock request. */
import { createHash } from 'node:crypto';
import type { Purpose } from '../shared/sql/connection-gate.js';
import type { FastVerb } from '../shared/sql/fast-path.js';
import { MICROS } from '../../storage/sql/postgres/timestamps.js';
import { WITH_LOCK_TIMEOUT } from '../../storage/sql/postgres/lock-timeout.js';
import { anchor, latest, isLatest } from '../../storage/sql/postgres/latest.js';
import type { SqlRoutine, SqlVerb } from '../shared/sql/sql-request.js';
import { functionName, type PostgresNames } from './postgres-names.js';
import { isUnguarded } from './guards.js';
import { FREED, IS_RELEASED, ownerHash } from './tables.js';

export interface Statement {
  /** The prepared statement name, unique per text. */
  readonly name: string;
  readonly text: string;
  /** Whether it only calls a stored function, so that its plan does not depend on the size of a table. */
  readonly isCall?: boolean;
  readonly purpose?: Purpose;
}

/** An eviction takes several statements, which `eviction.ts` builds. */
export type Statements = Readonly<Record<Exclude<SqlVerb, 'evict'> | 'batch_call' | 'batch_key', Statement>>;

/** Recognizes the call of a function, by its quoted name, with only parameters as arguments. */
export function isFunctionCall(text: string): boolean {
  return /^SELECT (?:\* FROM )?"[^"]+"\."[^"]+"\([$\w:, ]*\)$/.test(
    text.replace(` ${WITH_LOCK_TIMEOUT}`, ''),
  );
}

/** The number of arguments of each function. */
const CALLS: Readonly<Record<Exclude<SqlRoutine, 'evict'>, number>> = {
  abandon: 3,
  claim: 9,
  pass: 10,
  release: 3,
  renew: 3,
  stay: 3,
  sweep: 2,
  turn: 2,
};

/** Hot functions, which leave the row lock timeout to the statement or the connection. */
const UNLIMITED = new Set<string>(['claim', 'pass', 'release'] satisfies SqlVerb[]);

/**
 * Every statement returns text in its first column, so that custom type parsers do not affect it.
 *
 * @param limited whether the connections have a row lock timeout
 */
export function statementsOf(names: PostgresNames, limited: boolean): Statements {
  const calls = Object.entries(CALLS).map(([verb, count]) => {
    const values = Array.from({ length: count }, (_, nth) => `$${nth + 1}`);
    const call = `SELECT ${names[verb as keyof typeof CALLS]}(${values.join(', ')})`;
    return [verb, limited || !UNLIMITED.has(verb) ? call : `${call} ${WITH_LOCK_TIMEOUT}`];
  });
  return named(
    Object.fromEntries([
      ...calls,
      ['batch', uncontendedBatch(names)],
      ['batch_call', `SELECT ${names.batch}($1, $2, $3, $4, $5, $6)`],
      ['batch_key', `SELECT ${names.batch_key}($1, $2, $3, $4, $5, $6, $7, $8, $9, $10)`],
      ['keys', keys(names)],
      ['list', list(names, 'l.key >= $1 AND l.key <= $2', 'LIMIT $3')],
      ['inspect', list(names, 'l.key = ANY ($1::text[])')],
      ['reserve', reserve(names)],
    ]) as Record<keyof Statements, string>,
  );
}

/**
 * The fast path, for connections with a row lock timeout.
 *
 * @param isMoving whether the server is retaining old row versions
 */
export function fastPathStatementsOf(
  names: PostgresNames,
  isMoving: boolean,
): Readonly<Record<FastVerb, Statement>> {
  return named(fastPathSql(names, isMoving));
}

/** The statements of `RowVersionMonitor`. */
export function rowStatementsOf({ lock }: PostgresNames): Readonly<Record<'page' | 'anchor', Statement>> {
  return named({
    page: `SELECT split_part(l.ctid::text, ',', 1) FROM ${lock} AS l ${latest('l', '$1')}`,
    anchor: anchor(lock, '$1'),
  });
}

function named<Verb extends string>(texts: Readonly<Record<Verb, string>>): Record<Verb, Statement> {
  const statements = Object.entries<string>(texts).map(([verb, text]) => {
    const hash = createHash('sha256').update(text).digest('hex').slice(0, 12);
    const purpose = verb === 'renew' ? 'renewal' : 'lock';
    return [verb, { name: `interlock_${verb}_${hash}`, text, isCall: isFunctionCall(text), purpose }];
  });
  return Object.fromEntries(statements) as Record<Verb, Statement>;
}

/** Returns a `KEY=FENCE` pair for each entry that was applied. A release has no token. */
function uncontendedBatch(names: PostgresNames): string {
  const channels = 'array_fill($5::text, ARRAY[cardinality($1::text[])])';
  return `SELECT coalesce(string_agg(key || '=' || substr(reply, 3), ' '), '')
  FROM unnest($1::text[], ${functionName(names, 'batch_uncontended')}($1, $2, $3, ${channels}, $4)) AS e (key, reply)`;
}

/** Reserves nothing if the row is locked; the caller then releases the lock. */
function reserve({ lock }: PostgresNames): string {
  return `
UPDATE ${lock} AS l SET fence = greatest(l.fence + 1, ${MICROS}) + $3::bigint - 1
 WHERE l.ctid = (SELECT n.ctid FROM ${lock} AS n ${latest('n', '$1')} FOR NO KEY UPDATE SKIP LOCKED)
   AND l.owner = $2 AND NOT l.lingers AND l.lease_until > clock_timestamp()
RETURNING (l.fence - $3::bigint + 1)::text`;
}

/** Selects the held or awaited keys in a range, each with a flag for waiters. */
function keys({ lock, holder, waiter }: PostgresNames): string {
  const waits = `EXISTS (SELECT FROM ${waiter} AS t WHERE t.key = l.key AND t.seen_at > clock_timestamp() - interval '1 second')`;
  const holds = `EXISTS (SELECT FROM ${holder} AS t WHERE t.key = l.key AND t.closed_until > clock_timestamp())`;
  return `
SELECT l.key || CASE WHEN l.crowded AND ${waits} THEN ' 1' ELSE ' 0' END
  FROM ${lock} AS l
 WHERE l.key >= $1 AND l.key <= $2 AND (l.closed_until > clock_timestamp() OR l.crowded AND (${waits} OR ${holds}))
 ORDER BY l.key LIMIT $3`;
}

/** Selects the matching locks that are held or awaited, each as JSON. */
function list({ lock, holder, waiter }: PostgresNames, which: string, limit = ''): string {
  const ms = (end: string): string => `ceil(extract(epoch FROM ${end} - clock_timestamp()) * 1000)`;
  const facts = (row: string, mode: string, take: string, permits: string): string =>
    `json_build_object('owner', ${row}.owner, 'mode', ${mode}, 'take', ${take}, 'permits', ${permits}, 'fence', ${row}.fence::text,
      'leaseMs', ${ms(`${row}.lease_until`)}, 'closedMs', ${ms(`${row}.closed_until`)}, 'lingers', ${row}.lingers)`;
  return `
SELECT json_build_object('key', l.key, 'waiting', w.waiting, 'first', w.first, 'holders', coalesce(
    CASE WHEN l.closed_until > clock_timestamp() THEN json_build_array(${facts('l', "'e'", '1', '1')}) ELSE h.holders END,
    '[]'::json))::text
  FROM ${lock} AS l
 CROSS JOIN LATERAL (
   SELECT count(*) AS waiting, (array_agg(json_build_array(t.mode, t.permits) ORDER BY t.ticket))[1] AS first
     FROM ${waiter} AS t WHERE t.key = l.key AND t.seen_at > clock_timestamp() - interval '1 second') AS w
 CROSS JOIN LATERAL (
   SELECT json_agg(${facts('t', 't.mode', 't.take', 't.permits')} ORDER BY t.fence) AS holders
     FROM ${holder} AS t WHERE t.key = l.key AND t.closed_until > clock_timestamp()) AS h
 WHERE ${which} AND (l.closed_until > clock_timestamp() OR l.crowded)
   AND (l.closed_until > clock_timestamp() OR w.waiting > 0 OR h.holders IS NOT NULL)
 ORDER BY l.key ${limit}`;
}

/**
 * The single UPDATE statements of the PostgreSQL fast path. Each has the full effect of its function in the uncontended
 * case, or none. After waiting for a row lock, the server rechecks the condition on the new row version or finds none,
 * so a claim that follows an abandon sees `marked_until`.
 *
 * They use the statement's start time, which is cheaper than repeated clock reads. They return text, because pg cannot
 * parse integers with `binary: true`.
 */
export function fastPathSql({ lock }: PostgresNames, isMoving: boolean): Readonly<Record<FastVerb, string>> {
  const has = (key: string): string => (isMoving ? isLatest(lock, 'l', key) : `key = ${key}`);
  const take = `owner = $1, fence = greatest(fence + 1, (date_part('epoch', now()) * 1000000)::bigint), lingers = false,
  lease_until = now() + $2 * interval '1 microsecond', closed_until = now() + $3 * interval '1 microsecond'`;
  const heldBy = (owner: string): string =>
    `owner = ${owner} AND NOT crowded AND NOT lingers AND lease_until > now()`;
  return {
    claim: `UPDATE ${lock} AS l SET ${take}, channel = $5
 WHERE ${has('$4')} AND NOT crowded AND closed_until <= now() AND ${IS_RELEASED} AND marked_until <= now() RETURNING fence::text`,
    pass: `UPDATE ${lock} AS l SET ${take}, channel = $6, released = ${ownerHash('owner')}
 WHERE ${isUnguarded(lock, 'l', '$4')} AND ${heldBy('$5')} AND marked_until <= now() RETURNING fence::text`,
    release: `UPDATE ${lock} AS l SET ${FREED}, released = ${ownerHash('owner')}
 WHERE ${isUnguarded(lock, 'l', '$1')} AND ${heldBy('$2')} RETURNING '1'::text`,
  };
}
