import { ENDED } from '../mysql-error.js';
import type { MysqlNames } from '../mysql-names.js';
import { sleepNameIn, SLEEP_MS } from '../sleep-texts.js';
import { TEXT } from '../tables.js';
import { COMMIT, NOW } from '../../../sql/mysql/fragments.js';
import { IS_ALIVE, KEY, procedure } from './procedure.js';

/**
 * What the place of a claim has in `take`. One with a channel is an heir, to whom the key may be handed: his place has his
 * ttl there, negative. No version of the package reads that column of an exclusive place.
 */
export const TAKE = `IF(p_channel <> _ascii'', -p_ttl, p_take)`;

/** The variables of the statements below. */
export const OF_THE_LINE = `DECLARE v_now BIGINT DEFAULT ${NOW};
  DECLARE v_ahead, v_seen, v_usual, v_ttl, v_end, v_named BIGINT;
  DECLARE v_first, v_heir, v_sleep ${TEXT(160)};`;

/** Ticket, `take` and owner of the first of the places that are selected, without sorting them. */
const FIRST = `MIN(CONCAT(LPAD(ticket, 20, _ascii'0'), RPAD(take, 12, _ascii' '), owner))`;

/**
 * `v_usual` when somebody waits, all of them are alive, and `p_owner` is none of them. Then `v_sleep` is the name by which the
 * next one is woken, and `v_heir` is he, if he is one and his process has its session to sleep in. The row of the lock is not
 * locked yet: others may come behind, and he may leave.
 */
export function readLine({ waiter }: MysqlNames): string {
  return `SELECT COUNT(*), MIN(seen_at), ${FIRST}, MIN(${IS_ALIVE} AND owner <> p_owner)
    INTO v_ahead, v_seen, v_first, v_usual FROM ${waiter} WHERE \`key\` = p_key;
  SET v_ttl = -CAST(RTRIM(SUBSTRING(v_first, 21, 12)) AS SIGNED), v_sleep = ${sleepNameIn('SUBSTRING(v_first, 33)')};
  IF v_usual AND v_ttl > 0 THEN
    SET v_heir = IF(IS_USED_LOCK(v_sleep), SUBSTRING(v_first, 33), NULL);
  END IF;`;
}

/** The row of a lock that others wait for. */
export function heldBy(owner: string): string {
  return `\`key\` = p_key AND owner = ${owner} AND crowded AND NOT lingers AND lease_until > v_now`;
}

/**
 * Gives the key to `v_heir`, by a time that is later than his request, which he counts from. Unless `v_usual` afterwards,
 * it has to be rolled back.
 */
export function handOver({ lock, waiter }: MysqlNames, from: string): string {
  return `SET v_end = ${NOW} + v_ttl * 1000;
    UPDATE ${lock} SET released = owner, owner = v_heir, fence = GREATEST(fence + 1, v_now), lease_until = v_end,
           closed_until = v_end WHERE ${heldBy(from)};
    IF ROW_COUNT() = 1 THEN
      DELETE FROM ${waiter} WHERE \`key\` = p_key AND owner = v_heir;
    END IF;
    SET v_usual = ROW_COUNT() = 1;`;
}

/**
 * The lock by name that is had while a hand-over to that owner is committed. Others see a row before it is on the disk, and
 * a crash would take back what they have read.
 */
function committing(owner: string): string {
  return `CONCAT(_ascii'interlock-commit:', RIGHT(${owner}, 40))`;
}

export const COMMIT_HAND_OVER = `SET v_named = GET_LOCK(${committing('v_heir')}, 0);
    ${COMMIT};
    SET v_named = RELEASE_LOCK(${committing('v_heir')});`;

/**
 * Ended by somebody, it answers who has that key: 'FENCE OWNER', if that is certain. When its time is over it answers
 * nothing. It only reads, so it may be ended at any point. For sessions that read what is committed.
 *
 * To sleep is to wait for a lock by name that a connection of the same process has; ended, that fails on MySQL, and finds a
 * row on MariaDB. It is not `SLEEP()`: on MariaDB all who do that share one mutex, and a `KILL` that finds it taken may hold
 * the whole server up for two seconds.
 */
export function sleeping({ sleep, lock }: MysqlNames): string {
  return procedure(
    sleep,
    ['p_night VARCHAR(64)', KEY],
    `
  DECLARE v_woken TINYINT DEFAULT 0;
  BEGIN
    DECLARE CONTINUE HANDLER FOR ${ENDED} SET v_woken = 1;
    SELECT 1 INTO v_woken FROM DUAL WHERE /* interlock: until a lock comes free */ GET_LOCK(p_night, ${SLEEP_MS / 1_000}) IS NULL;
  END;
  IF v_woken THEN
    SELECT IF(IS_FREE_LOCK(${committing('owner')}), CONCAT(fence, _ascii' ', owner), _ascii'') AS reply
      FROM ${lock} WHERE \`key\` = p_key AND NOT lingers AND lease_until > ${NOW};
  END IF;`,
  );
}
