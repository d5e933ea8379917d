import type { MysqlNames } from '../mysql-names.js';
import { givingBack } from '../quick-texts.js';
import { CLAIM, CLAIM_VALUES, FROM } from './claiming.js';
import { COMMIT_HAND_OVER, handOver, heldBy, OF_THE_LINE, readLine, sleeping, TAKE } from './heirs.js';
import { BEGIN, COMMIT, NOW, ROLLBACK } from '../../../sql/mysql/fragments.js';
import { besides, IS_ALIVE, KEY, OWNER, procedure, SILENCE_US, UNDO_ON_ERROR } from './procedure.js';
import { wakeFirst, waking } from './waking.js';

/**
 * How an exclusive lock usually goes from one process to the next, in a fraction of the statements that `pass` and `claim`
 * take. They answer as those do, but for the claim of an heir that they do on the way, and leave every other case to them. For sessions that have a limit to waiting for rows.
 *
 * As in the quick statements, the clock is read before the row is locked: a lease that is given ends sooner by that.
 */
export function handingOff(names: MysqlNames): readonly string[] {
  return [
    procedure(names.wake, [KEY], wakeFirst(names)),
    procedure(names.leave, [KEY, OWNER], leave(names)),
    procedure(names.rejoin, [FROM, ...CLAIM], rejoin(names)),
    procedure(names.enter, CLAIM, enter(names)),
    sleeping(names),
  ];
}

/**
 * Hands the key to an heir; else the quick statement of a release and `wake`, in one call. Answers whether somebody may have
 * waited, or '' when nothing was changed.
 */
function leave(names: MysqlNames): string {
  const { name, lock } = names;
  return `
  ${OF_THE_LINE}
  DECLARE v_reply VARCHAR(1) CHARACTER SET ascii DEFAULT '';
  ${UNDO_ON_ERROR}
  ${BEGIN};
  ${readLine(names)}
  IF v_heir IS NOT NULL THEN
    ${handOver(names, 'p_owner')}
  END IF;
  IF v_heir IS NOT NULL AND v_usual THEN
    IF v_ahead = 1 THEN
      UPDATE ${lock} SET crowded = ${besides(names)} WHERE \`key\` = p_key;
    END IF;
    ${COMMIT_HAND_OVER}
    ${waking(name)}
    SET v_reply = '1';
  ELSE
    ${ROLLBACK};
    UPDATE ${lock} SET ${givingBack('p_key', 'p_owner')};
    IF ROW_COUNT() = 1 THEN
      SET v_reply = IF(LAST_INSERT_ID(), '1', '0');
    END IF;
    IF v_reply = '1' THEN BEGIN
      -- the step is done, and must not look like one that failed
      DECLARE EXIT HANDLER FOR SQLEXCEPTION BEGIN END;
      BEGIN ${wakeFirst(names)}
      END;
    END; END IF;
  END IF;
  SELECT v_reply AS reply;`;
}

/** The holder leaves while others wait, and the next caller of its process goes to the end of the line. */
function rejoin(names: MysqlNames): string {
  const { name, lock, waiter, gone, pass, wake } = names;
  return `
  ${OF_THE_LINE}
  ${UNDO_ON_ERROR}
  ${BEGIN};
  IF p_mode = _ascii'e' AND p_queue THEN
  ${readLine(names)}
  END IF;
  IF v_heir IS NOT NULL THEN
    ${handOver(names, 'p_from')}
  ELSEIF v_usual THEN
    UPDATE ${lock} SET released = owner, lease_until = 0, closed_until = 0 WHERE ${heldBy('p_from')};
    SET v_usual = ROW_COUNT() = 1;
  END IF;
  -- only to look, in a fraction of the time of a SELECT: what it finds is rolled back
  DELETE FROM ${gone} WHERE \`key\` = p_key AND owner = p_owner;
  IF v_usual AND ROW_COUNT() = 0 THEN
    INSERT INTO ${waiter} (\`key\`, owner, mode, take, permits, seen_at)
    VALUES (p_key, p_owner, p_mode, ${TAKE}, p_permits, ${NOW});
    IF v_heir IS NULL THEN
      ${COMMIT};
      ${waking(name)}
      SELECT CONCAT('1 b ', (v_seen + ${SILENCE_US} - v_now) / 1000, ' ', v_ahead, ' ') AS reply;
    ELSE
      ${COMMIT_HAND_OVER}
      ${waking(name)}
      SELECT CONCAT_WS(_ascii' ', _ascii'1 b', v_ttl, v_ahead - 1, v_heir) AS reply;
    END IF;
  ELSE
    ${ROLLBACK};
    CALL ${pass}(p_from, ${CLAIM_VALUES});
    BEGIN
      -- the step is done, and must not look like one that failed
      DECLARE CONTINUE HANDLER FOR SQLEXCEPTION BEGIN END;
      CALL ${wake}(p_key);
    END;
  END IF;`;
}

/**
 * The first of the line takes a key that was given back. While the row still names who did that, nobody has come in since,
 * not to share it either. And who has a place has not given up: that ends it. Or it was handed to him, and he has not heard.
 */
function enter({ lock, waiter, gone, claim }: MysqlNames): string {
  const lease = 'lease_until = v_now + p_ttl * 1000, closed_until = v_now + (p_ttl + p_delay) * 1000';
  return `
  DECLARE v_now BIGINT DEFAULT ${NOW};
  DECLARE v_places, v_handed BIGINT;
  ${UNDO_ON_ERROR}
  ${BEGIN};
  UPDATE ${lock} SET owner = p_owner, fence = LAST_INSERT_ID(GREATEST(fence + 1, v_now)), lingers = 0, ${lease}
   WHERE p_mode = 'e' AND \`key\` = p_key AND closed_until = 0 AND owner = released;
  IF ROW_COUNT() = 1 THEN
    SELECT IF(MIN(ticket) = MIN(IF(owner = p_owner AND ${IS_ALIVE}, ticket, NULL)), COUNT(*), NULL)
      INTO v_places FROM ${waiter} WHERE \`key\` = p_key;
  ELSE
    UPDATE ${lock} SET fence = LAST_INSERT_ID(fence), ${lease}
     WHERE \`key\` = p_key AND owner = p_owner AND NOT lingers AND lease_until > v_now;
    SET v_handed = ROW_COUNT();
  END IF;
  IF v_places THEN
    DELETE FROM ${waiter} WHERE \`key\` = p_key AND owner = p_owner;
    IF v_places = 1 THEN
      UPDATE ${lock} SET crowded = EXISTS (SELECT 1 FROM ${gone} AS g WHERE g.\`key\` = p_key AND g.until > v_now)
       WHERE \`key\` = p_key;
    END IF;
  END IF;
  IF v_places OR v_handed THEN
    ${COMMIT};
    SELECT CONCAT('g ', LAST_INSERT_ID()) AS reply;
  ELSE
    ${ROLLBACK};
    CALL ${claim}(${CLAIM_VALUES});
  END IF;`;
}
