/** Expands the placeholders in the SQL files of this folder, each of which defines one lock function. */
import { isLatest, latest } from '../../../storage/sql/postgres/latest.js';
import { LOCK_TIMEOUT, SHORT_LOCK_TIMEOUT } from '../../../storage/sql/postgres/lock-timeout.js';
import { BY_INDEX } from '../../../storage/sql/postgres/planner-settings.js';
import { presence } from '../../../storage/sql/postgres/presence.js';
import { aliveUntil, MICROS } from '../../../storage/sql/postgres/timestamps.js';
import { expandPlaceholders, type SqlMacros } from '../../../storage/sql/schema/placeholders.js';
import { ADMITS_US, RECOUNT_THRESHOLD, REFUSES_US, SUMMARY_PREFIX } from '../../shared/sql/holder-summary.js';
import { isUnguarded } from '../guards.js';
import { functionName, type PostgresNames } from '../postgres-names.js';
import { notification } from '../reply-notifications.js';
import { FREED, ownerHash } from '../tables.js';
import { scripts as fragments } from './fragments/scripts.generated.js';
import { scripts } from './scripts.generated.js';

export interface LockFunction {
  /** Qualified and quoted. */
  readonly name: string;
  readonly definition: string;
}

/** A queue entry expires this long after its last heartbeat. */
const WAITER_TTL = "interval '1 second'";

const CONSTANTS: Readonly<Record<string, string>> = {
  now_us: MICROS,
  // Both read the clock after the row was locked, not when the statement began.
  lease_end: "clock_timestamp() + p_ttl_ms * interval '1 millisecond'",
  closed_end: "clock_timestamp() + (p_ttl_ms + p_delay_ms) * interval '1 millisecond'",
  freed: FREED,
  waiter_ttl: WAITER_TTL,
  // Tickets are global, so at most this many of a key's entries have left since its front was recorded.
  front_step: '64',
  insert_timeout_ms: '25',
  planner_settings: BY_INDEX,
  limit_lock_waits: unindented(LOCK_TIMEOUT),
  shorten_lock_waits: unindented(SHORT_LOCK_TIMEOUT),
  summary_prefix: SUMMARY_PREFIX,
  recount_threshold: String(RECOUNT_THRESHOLD),
  admits_us: String(ADMITS_US),
  refuses_us: String(REFUSES_US),
};

/** Returns the current functions. They are bound when they run, but startup expects `sweep` to be created last. */
export function lockFunctions(names: PostgresNames): readonly LockFunction[] {
  const { sweep, ...others } = scripts;
  const sources = Object.entries({ ...others, sweep });
  const macros = macrosOf(names);
  const common = {
    ...CONSTANTS,
    ...Object.fromEntries(sources.map(([part]) => [part, functionName(names, part)])),
    locks: names.lock,
    holders: names.holder,
    waiters: names.waiter,
    queue_fronts: names.line,
    tombstones: names.gone,
    fence_floor: names.floor,
  };
  const values = { ...common, fits_holders: expandPlaceholders(fragments.fits_holders, common, macros) };
  return sources.map(([part, source]) => ({
    name: functionName(names, part),
    definition: `${expandPlaceholders(source, values, macros)};`,
  }));
}

function macrosOf({ lock, waiter, line }: PostgresNames): SqlMacros {
  const queueFront = (key: string): string =>
    `coalesce((SELECT n.front FROM ${line} AS n ${latest('n', key, ['key', 'front'])}), 0)`;
  // The ORDER BY selects the right one of two indexes.
  const queueFrom = (key: string, front: string): string =>
    `(SELECT * FROM ${waiter} AS q WHERE q.key = ${key} AND q.ticket >= ${front} ORDER BY q.ticket)`;
  return {
    /** The clauses that select the latest version of a key's row, without visiting older ones. */
    latest: (alias, key) => latest(alias, key),
    /** The same as a condition. */
    is_latest: (alias, key) => isLatest(lock, alias, key),
    /** The same, but it locks the row FOR UPDATE, and is false if another transaction has any lock on it. */
    is_unguarded: (alias, key) => isUnguarded(lock, alias, key),
    /** The value of `released`, by which a repeated release is recognized. */
    release_mark: (owner) => ownerHash(owner),
    /** A lower bound on the tickets in a key's wait queue. It skips the dead rows that an open snapshot retains. */
    queue_front: queueFront,
    /** A key's wait queue in order, as a table. */
    queue_of: (key) => queueFrom(key, queueFront(key)),
    /** The same with a known front. */
    queue_from: queueFrom,
    /** Whether a queue entry has a recent heartbeat. */
    is_alive: (alias) =>
      `(${alias}.seen_at BETWEEN clock_timestamp() - ${WAITER_TTL} AND clock_timestamp() + ${WAITER_TTL})`,
    /** The expiry of a queue entry in µs, by which a waiter matches a handoff to its heartbeat. */
    entry_expiry: aliveUntil,
    ms_until: (time) => `extract(epoch FROM ${time} - clock_timestamp()) * 1000`,
    /** A line of the reply that the caller sends as a notification. */
    notification,
    /** The key of the advisory lock that a process holds while it listens on a channel. */
    presence,
  };
}

function unindented(statements: string): string {
  return statements.replaceAll('\n  ', '\n').trim();
}
