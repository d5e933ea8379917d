import type { MysqlNames } from '../mysql-names.js';
import { sleepNameIn, wakeText } from '../sleep-texts.js';
import { TEXT } from '../tables.js';
import { NOW } from '../../../sql/mysql/fragments.js';
import { SILENCE_US } from './procedure.js';

/** No such connection, and no such query. */
const NOBODY_THERE = '1094, 1957';
/** After a server that lets nobody be woken. */
const NO_WAKING_S = 10;
/** Of the places that are selected, without sorting them. */
const FIRST_OWNER = `SUBSTRING(MIN(CONCAT(LPAD(ticket, 20, _ascii'0'), owner)), 21)`;

/** Ends the sleep of the name `v_sleep`, if that is on this server. Whoever may not be woken asks. */
export const waking = (name: string): string => `BEGIN
    DECLARE EXIT HANDLER FOR ${NOBODY_THERE} BEGIN END;
    DECLARE EXIT HANDLER FOR SQLEXCEPTION SET @${name}_wakes_from = UNIX_TIMESTAMP() + ${NO_WAKING_S};
    IF IS_USED_LOCK(v_sleep) IS NOT NULL AND (@${name}_wakes_from > UNIX_TIMESTAMP()) IS NOT TRUE THEN
      ${wakeText('v_sleep')};
    END IF;
  END;`;

export function wakeFirst({ name, waiter }: MysqlNames): string {
  return `
  DECLARE v_sleep ${TEXT(64)};
  SELECT ${sleepNameIn(FIRST_OWNER)} INTO v_sleep
    FROM ${waiter} WHERE \`key\` = p_key AND seen_at > ${NOW} - ${SILENCE_US};
  IF v_sleep IS NOT NULL THEN
  ${waking(name)}
  END IF;`;
}
