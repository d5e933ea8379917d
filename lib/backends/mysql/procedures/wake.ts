/** SQL fragments that wake a waiting process by interrupting its wake-up connection. */
import type { MysqlNames } from '../mysql-names.js';
import { wakeupNameSql, wakeSql } from '../wakeup-sql.js';
import { TEXT } from '../tables.js';
import { NOW } from '../../../sql/mysql/fragments.js';
import { WAITER_TTL_US } from './procedure.js';

/** No such connection, and no such query. */
const TARGET_NOT_FOUND = '1094, 1957';
/** How long to stop trying after the server has refused a `KILL`. */
const KILL_BACKOFF_S = 10;
/** The owner of the first selected queue entry, without sorting. */
const FIRST_OWNER = `SUBSTRING(MIN(CONCAT(LPAD(ticket, 20, _ascii'0'), owner)), 21)`;

/** Interrupts the sleep named `v_sleep` if it is on this server. A waiter that is not woken polls. */
export const interruptSleep = (name: string): string => `BEGIN
    DECLARE EXIT HANDLER FOR ${TARGET_NOT_FOUND} BEGIN END;
    DECLARE EXIT HANDLER FOR SQLEXCEPTION SET @${name}_wakes_from = UNIX_TIMESTAMP() + ${KILL_BACKOFF_S};
    IF IS_USED_LOCK(v_sleep) IS NOT NULL AND (@${name}_wakes_from > UNIX_TIMESTAMP()) IS NOT TRUE THEN
      ${wakeSql('v_sleep')};
    END IF;
  END;`;

export function wakeFirst({ name, waiter }: MysqlNames): string {
  return `
  DECLARE v_sleep ${TEXT(64)};
  SELECT ${wakeupNameSql(FIRST_OWNER)} INTO v_sleep
    FROM ${waiter} WHERE \`key\` = p_key AND seen_at > ${NOW} - ${WAITER_TTL_US};
  IF v_sleep IS NOT NULL THEN
  ${interruptSleep(name)}
  END IF;`;
}
