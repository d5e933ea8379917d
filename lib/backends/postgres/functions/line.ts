import { latest } from '../../../sql/postgres/latest.js';

/**
 * Where the line of a key begins is written down when it moved on by so many tickets. Those are of all keys, so no more of
 * this one have left since.
 */
export const FRONT_STEP = 64;

/** No ticket below that is in the line any more. */
export function frontOf(line: string, key = 'p_key'): string {
  return `coalesce((SELECT n.front FROM ${line} AS n ${latest('n', key, ['key', 'front'])}), 0)`;
}

/**
 * Who waits for a key, in order; for a FROM. The server cannot forget those who left while anybody keeps a snapshot open,
 * and would go through all of them. By the order it also finds the right one of two indexes.
 */
export function lineOf(waiter: string, front: string, key = 'p_key'): string {
  return `(SELECT * FROM ${waiter} AS q WHERE q.key = ${key} AND q.ticket >= ${front} ORDER BY q.ticket)`;
}

/** A condition: the row `w` is the place of that owner. Whichever index the server takes, it meets few of those who left. */
export function placeOf(owner: string, front: string, key = 'p_key'): string {
  return `w.key = ${key} AND w.owner = ${owner} AND w.ticket >= ${front}`;
}
