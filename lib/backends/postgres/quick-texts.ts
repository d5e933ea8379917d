import type { QuickVerb } from '../shared/sql/quick-steps.js';
import { FREED, markOf } from './freed.js';
import { isLatest } from '../../sql/postgres/latest.js';
import type { PostgresNames } from './postgres-names.js';

/**
 * Each does all that its function does in the usual case, or nothing. Where it has to wait for the row, the server looks
 * at all of the condition again, on the row as it is then, or finds none. A claim behind an abandonment finds
 * `marked_until` so.
 *
 * All of them read the time at which the statement began, which costs less than to ask for it again and again.
 */
export function quickTexts({ lock }: PostgresNames, isMoving: boolean): Readonly<Record<QuickVerb, string>> {
  const has = (key: string): string => (isMoving ? isLatest(lock, 'l', key) : `key = ${key}`);
  const take = `owner = $1, fence = greatest(fence + 1, (date_part('epoch', now()) * 1000000)::bigint), lingers = false,
  lease_until = now() + $2 * interval '1 microsecond', closed_until = now() + $3 * interval '1 microsecond'`;
  const mine = (owner: string): string =>
    `owner = ${owner} AND NOT crowded AND NOT lingers AND lease_until > now()`;
  return {
    claim: `UPDATE ${lock} AS l SET ${take}, channel = $5
 WHERE ${has('$4')} AND NOT crowded AND closed_until <= now() AND marked_until <= now() RETURNING fence`,
    pass: `UPDATE ${lock} AS l SET ${take}, channel = $6, released = ${markOf('owner')}
 WHERE ${has('$4')} AND ${mine('$5')} AND marked_until <= now() RETURNING fence`,
    release: `UPDATE ${lock} AS l SET ${FREED}, released = ${markOf('owner')}
 WHERE ${has('$1')} AND ${mine('$2')} RETURNING 1`,
  };
}
