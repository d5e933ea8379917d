/** SQL fragments with which a release grants the lock directly to the first waiter (`v_heir`). */
import { QUERY_INTERRUPTED } from '../mysql-error.js';
import type { MysqlNames } from '../mysql-names.js';
import { wakeupNameSql, SLEEP_MS } from '../wakeup-sql.js';
import { TEXT } from '../tables.js';
import { COMMIT, NOW } from '../../../sql/mysql/fragments.js';
import { IS_ALIVE, KEY, procedure } from './procedure.js';

/**
 * The `take` column of a queue entry. A claim with a channel accepts a direct handoff and stores its negated TTL there.
 * No release reads this column of an exclusive entry otherwise.
 */
export const TAKE = `IF(p_channel <> _ascii'', -p_ttl, p_take)`;

/** The variables of the statements below. */
export const QUEUE_VARIABLES = `DECLARE v_now BIGINT DEFAULT ${NOW};
  DECLARE v_ahead, v_seen, v_usual, v_ttl, v_end, v_named BIGINT;
  DECLARE v_first, v_heir, v_sleep ${TEXT(160)};`;

/** Ticket, `take` and owner of the first selected queue entry, without sorting. */
const FIRST = `MIN(CONCAT(LPAD(ticket, 20, _ascii'0'), RPAD(take, 12, _ascii' '), owner))`;

/**
 * Sets `v_usual` if there are waiters, all are alive, and `p_owner` is not among them. `v_sleep` is then the first
 * waiter's wake-up name, and `v_heir` its owner if it accepts a handoff and has a wake-up connection. The lock row is
 * not locked yet, so others may still join and that waiter may leave.
 */
export function readQueue({ waiter }: MysqlNames): string {
  return `SELECT COUNT(*), MIN(seen_at), ${FIRST}, MIN(${IS_ALIVE} AND owner <> p_owner)
    INTO v_ahead, v_seen, v_first, v_usual FROM ${waiter} WHERE \`key\` = p_key;
  SET v_ttl = -CAST(RTRIM(SUBSTRING(v_first, 21, 12)) AS SIGNED), v_sleep = ${wakeupNameSql('SUBSTRING(v_first, 33)')};
  IF v_usual AND v_ttl > 0 THEN
    SET v_heir = IF(IS_USED_LOCK(v_sleep), SUBSTRING(v_first, 33), NULL);
  END IF;`;
}

/** Matches the row of a contended lock held by `owner`. */
export function heldBy(owner: string): string {
  return `\`key\` = p_key AND owner = ${owner} AND crowded AND NOT lingers AND lease_until > v_now`;
}

/**
 * Grants the lock to `v_heir`, starting later than the request from which that waiter measures its lease. The caller
 * must roll back unless `v_usual` is set afterwards.
 */
export function handOff({ lock, waiter }: MysqlNames, from: string): string {
  return `SET v_end = ${NOW} + v_ttl * 1000;
    UPDATE ${lock} SET released = owner, owner = v_heir, fence = GREATEST(fence + 1, v_now), lease_until = v_end,
           closed_until = v_end WHERE ${heldBy(from)};
    IF ROW_COUNT() = 1 THEN
      DELETE FROM ${waiter} WHERE \`key\` = p_key AND owner = v_heir;
    END IF;
    SET v_usual = ROW_COUNT() = 1;`;
}

/**
 * The named lock held while a handoff to `owner` commits. A row is visible before it is durable, so a crash could undo
 * what a reader saw.
 */
function commitLockName(owner: string): string {
  return `CONCAT(_ascii'interlock-commit:', RIGHT(${owner}, 40))`;
}

export const COMMIT_HANDOFF = `SET v_named = GET_LOCK(${commitLockName('v_heir')}, 0);
    ${COMMIT};
    SET v_named = RELEASE_LOCK(${commitLockName('v_heir')});`;

/**
 * The sleep procedure. If interrupted, it returns the key's holder as 'FENCE OWNER' when that is durable; on timeout it
 * returns nothing. It only reads, so it can be killed at any point. Requires READ COMMITTED.
 *
 * It blocks on a named lock held by another connection of the same process; an interruption raises an error on MySQL
 * and yields a row on MariaDB. `SLEEP()` is avoided: on MariaDB its callers share a mutex, and a `KILL` that finds it
 * held can stall the server for two seconds.
 */
export function sleepProcedure({ sleep, lock }: MysqlNames): string {
  return procedure(
    sleep,
    ['p_night VARCHAR(64)', KEY],
    `
  DECLARE v_woken TINYINT DEFAULT 0;
  BEGIN
    DECLARE CONTINUE HANDLER FOR ${QUERY_INTERRUPTED} SET v_woken = 1;
    SELECT 1 INTO v_woken FROM DUAL WHERE /* interlock: until a lock comes free */ GET_LOCK(p_night, ${SLEEP_MS / 1_000}) IS NULL;
  END;
  IF v_woken THEN
    SELECT IF(IS_FREE_LOCK(${commitLockName('owner')}), CONCAT(fence, _ascii' ', owner), _ascii'') AS reply
      FROM ${lock} WHERE \`key\` = p_key AND NOT lingers AND lease_until > ${NOW};
  END IF;`,
  );
}
