import type { MysqlNames } from '../mysql-names.js';
import { givingBack } from '../quick-texts.js';
import { sleepNameIn, wakeText } from '../sleep-texts.js';
import { TEXT } from '../tables.js';
import { CLAIM, CLAIM_VALUES, FROM } from './claiming.js';
import { BEGIN, COMMIT, KEY, NOW, OWNER, procedure, ROLLBACK, SILENCE_US } from './procedure.js';

/** No such connection, and no such query. */
const NOBODY_THERE = '1094, 1957';
/** After a server that lets nobody be woken. */
const NO_WAKING_S = 10;
const UNDO_ON_ERROR = `DECLARE EXIT HANDLER FOR SQLEXCEPTION BEGIN ${ROLLBACK}; RESIGNAL; END;`;
const IS_ALIVE = `seen_at BETWEEN v_now - ${SILENCE_US} AND v_now + ${SILENCE_US}`;
/** Of the places that are selected, without sorting them. */
const FIRST_OWNER = `SUBSTRING(MIN(CONCAT(LPAD(ticket, 20, _ascii'0'), owner)), 21)`;

/**
 * How an exclusive lock usually goes from one process to the next, in a fraction of the statements that `pass` and `claim`
 * take. They answer as those do, and leave every other case to them. For sessions that have a limit to waiting for rows.
 *
 * As in the quick statements, the clock is read before the row is locked: a lease that is given ends sooner by that.
 */
export function handingOff(names: MysqlNames): readonly string[] {
  return [
    procedure(names.wake, [KEY], wakeFirst(names)),
    procedure(names.leave, [KEY, OWNER], leave(names)),
    procedure(names.rejoin, [FROM, ...CLAIM], rejoin(names)),
    procedure(names.enter, CLAIM, enter(names)),
  ];
}

/** Ends the sleep of the owner `v_first`, if that is on this server. Whoever may not be woken asks. */
const waking = (name: string): string => `BEGIN
    DECLARE EXIT HANDLER FOR ${NOBODY_THERE} BEGIN END;
    DECLARE EXIT HANDLER FOR SQLEXCEPTION SET @${name}_wakes_from = UNIX_TIMESTAMP() + ${NO_WAKING_S};
    SET v_first = ${sleepNameIn('v_first')};
    IF IS_USED_LOCK(v_first) IS NOT NULL AND (@${name}_wakes_from > UNIX_TIMESTAMP()) IS NOT TRUE THEN
      ${wakeText('v_first')};
    END IF;
  END;`;

function wakeFirst({ name, waiter }: MysqlNames): string {
  return `
  DECLARE v_first ${TEXT(128)};
  SELECT ${FIRST_OWNER} INTO v_first FROM ${waiter} WHERE \`key\` = p_key AND seen_at > ${NOW} - ${SILENCE_US};
  IF v_first IS NOT NULL THEN
  ${waking(name)}
  END IF;`;
}

/** The quick statement of a release and `wake`, in one call. Answers whether somebody may wait, or '' when nothing was changed. */
function leave(names: MysqlNames): string {
  return `
  DECLARE v_reply VARCHAR(1) CHARACTER SET ascii DEFAULT '';
  UPDATE ${names.lock} SET ${givingBack('p_key', 'p_owner')};
  IF ROW_COUNT() = 1 THEN
    SET v_reply = IF(LAST_INSERT_ID(), '1', '0');
  END IF;
  IF v_reply = '1' THEN BEGIN
    -- the step is done, and must not look like one that failed
    DECLARE EXIT HANDLER FOR SQLEXCEPTION BEGIN END;
    BEGIN ${wakeFirst(names)}
    END;
  END; END IF;
  SELECT v_reply AS reply;`;
}

/** The holder leaves while others wait, and the next caller of its process goes to the end of the line. */
function rejoin({ name, lock, waiter, gone, pass, wake }: MysqlNames): string {
  return `
  DECLARE v_now BIGINT DEFAULT ${NOW};
  DECLARE v_ahead, v_seen, v_usual BIGINT;
  DECLARE v_first ${TEXT(128)};
  ${UNDO_ON_ERROR}
  ${BEGIN};
  UPDATE ${lock} SET lease_until = 0, closed_until = 0, released = owner
   WHERE p_mode = 'e' AND p_queue AND \`key\` = p_key AND owner = p_from AND crowded AND NOT lingers AND lease_until > v_now;
  IF ROW_COUNT() = 1 THEN
    SELECT COUNT(*), MIN(seen_at), ${FIRST_OWNER}, MIN(${IS_ALIVE} AND owner <> p_owner)
      INTO v_ahead, v_seen, v_first, v_usual FROM ${waiter} WHERE \`key\` = p_key;
    SELECT 0 INTO v_usual FROM ${gone} WHERE \`key\` = p_key AND owner = p_owner;
  END IF;
  IF v_usual THEN
    INSERT INTO ${waiter} (\`key\`, owner, mode, take, permits, seen_at)
    VALUES (p_key, p_owner, p_mode, p_take, p_permits, ${NOW});
    ${COMMIT};
    ${waking(name)}
    SELECT CONCAT('1 b ', (v_seen + ${SILENCE_US} - v_now) / 1000, ' ', v_ahead, ' ') AS reply;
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
 * not to share it either. And who has a place has not given up: that ends it.
 */
function enter({ lock, waiter, gone, claim }: MysqlNames): string {
  return `
  DECLARE v_now BIGINT DEFAULT ${NOW};
  DECLARE v_places BIGINT;
  ${UNDO_ON_ERROR}
  ${BEGIN};
  UPDATE ${lock} SET owner = p_owner, fence = LAST_INSERT_ID(GREATEST(fence + 1, v_now)), lingers = 0,
         lease_until = v_now + p_ttl * 1000, closed_until = v_now + (p_ttl + p_delay) * 1000
   WHERE p_mode = 'e' AND \`key\` = p_key AND closed_until = 0 AND owner = released;
  IF ROW_COUNT() = 1 THEN
    SELECT IF(MIN(ticket) = MIN(IF(owner = p_owner AND ${IS_ALIVE}, ticket, NULL)), COUNT(*), NULL)
      INTO v_places FROM ${waiter} WHERE \`key\` = p_key;
  END IF;
  IF v_places THEN
    DELETE FROM ${waiter} WHERE \`key\` = p_key AND owner = p_owner;
    IF v_places = 1 THEN
      UPDATE ${lock} SET crowded = EXISTS (SELECT 1 FROM ${gone} AS g WHERE g.\`key\` = p_key AND g.until > v_now)
       WHERE \`key\` = p_key;
    END IF;
    ${COMMIT};
    SELECT CONCAT('g ', LAST_INSERT_ID()) AS reply;
  ELSE
    ${ROLLBACK};
    CALL ${claim}(${CLAIM_VALUES});
  END IF;`;
}
