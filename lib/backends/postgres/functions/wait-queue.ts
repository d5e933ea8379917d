/** SQL fragments that read a key's wait queue without scanning dead rows. */
import { latest } from '../../../sql/postgres/latest.js';

/**
 * The queue's front is recorded after it advances by this many tickets. Tickets are global, so at most this many of the
 * key's entries have left since.
 */
export const FRONT_STEP = 64;

/** A lower bound on the tickets in the queue. */
export function frontOf(line: string, key = 'p_key'): string {
  return `coalesce((SELECT n.front FROM ${line} AS n ${latest('n', key, ['key', 'front'])}), 0)`;
}

/**
 * A FROM item with a key's waiters in order. The bound skips the dead rows that an open snapshot retains, and the ORDER
 * BY selects the right one of two indexes.
 */
export function waitersOf(waiter: string, front: string, key = 'p_key'): string {
  return `(SELECT * FROM ${waiter} AS q WHERE q.key = ${key} AND q.ticket >= ${front} ORDER BY q.ticket)`;
}

/** Matches the owner's queue entry `w`, visiting few dead rows with either index. */
export function isEntryOf(owner: string, front: string, key = 'p_key'): string {
  return `w.key = ${key} AND w.owner = ${owner} AND w.ticket >= ${front}`;
}
