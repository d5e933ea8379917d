import type { QuickVerb } from '../shared/sql/quick-steps.js';
import type { MysqlNames } from './mysql-names.js';
import { NOW } from '../../sql/mysql/fragments.js';

/** What the client reads of a larger number would be rounded. */
const EXACT = `fence < ${Number.MAX_SAFE_INTEGER}`;

/** Keeps fences for the holder, and answers the first of them as the others do: how many, key, owner. */
export function reserveText({ lock }: MysqlNames): string {
  return `UPDATE ${lock} SET fence = LAST_INSERT_ID(GREATEST(fence + 1, ${NOW})) + CAST(? AS SIGNED) - 1
 WHERE \`key\` = ? AND owner = ? AND lingers = 0 AND lease_until > ${NOW} AND @@autocommit = 1 AND ${EXACT}`;
}

/**
 * Behind `SET`, all of a release. The owner stays: a row that keeps its length is changed in its place. The line is left to the
 * next claim.
 */
export function givingBack(key: string, owner: string): string {
  return `released = IF(crowded, owner, released), lease_until = 0 * LAST_INSERT_ID(crowded),
       closed_until = 0 WHERE ${rowOf(key)} AND ${heldBy(owner)}`;
}

/** A session without autocommit would keep the change in an open transaction. */
function rowOf(key: string): string {
  return `\`key\` = ${key} AND @@autocommit = 1`;
}

function heldBy(owner: string): string {
  return `owner = ${owner} AND lingers = 0 AND lease_until > ${NOW}`;
}

/**
 * Each is committed by itself, or does nothing; and changes a row of which nothing is to be known but what is in it. What
 * it makes of `LAST_INSERT_ID(…)` is the fence, or whether somebody may wait for what was released.
 */
export function quickTexts(names: MysqlNames): Readonly<Record<QuickVerb, string>> {
  const { lock } = names;
  const alone = `${rowOf('?')} AND crowded = 0`;
  const take = `fence = LAST_INSERT_ID(GREATEST(fence + 1, ${NOW})), owner = ?, lingers = 0,
       lease_until = ${NOW} + CAST(? AS SIGNED), closed_until = ${NOW} + CAST(? AS SIGNED)`;
  const update = (verb: QuickVerb): string =>
    // for people who look at what the server is doing
    `UPDATE /* ${names[verb].replaceAll('`', '')} */ ${lock} SET`;
  return {
    claim: `${update('claim')} ${take} WHERE ${alone} AND closed_until <= ${NOW} AND ${EXACT}`,
    pass: `${update('pass')} released = owner, ${take} WHERE ${alone} AND ${heldBy('?')} AND ${EXACT}`,
    release: `${update('release')} ${givingBack('?', '?')}`,
  };
}
