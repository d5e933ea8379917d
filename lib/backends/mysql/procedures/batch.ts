/** The optional MySQL procedure that acquires and releases many uncontended locks in one commit. */
import { NOW } from '../../../sql/mysql/fragments.js';
import type { MysqlNames } from '../mysql-names.js';
import { TEXT } from '../tables.js';
import { FREE, readFloor, transactionAround } from './procedure.js';

/** MariaDB only: MySQL reads a comment, and cannot wait for less than a second. */
const NO_WAIT = '/*M! SET STATEMENT innodb_lock_wait_timeout = 0 FOR */';
const LOCK_WAIT_TIMEOUT = 1205;

/** Matches the lock row `l` if the entry can be applied to it. */
function applies(owner: string, ttl: string): string {
  return `l.crowded = 0 AND IF(${ttl} > 0, l.closed_until <= v_now, l.owner = ${owner} AND l.lingers = 0 AND l.lease_until > v_now)`;
}

/**
 * A procedure, because MySQL has no single statement that skips locked rows, writes, and returns fencing tokens. A
 * transaction driven by the client would keep its rows locked while that client is paused.
 *
 * The cursor preselects entries without locking, so that other holders' renewals are not disturbed. Entries are applied
 * in key order, and only an insert can wait. The floor is read after the cursor has found a row missing, so it covers
 * the sweep that deleted the row.
 *
 * A blocked insert is skipped. The batch fails instead if it has already waited, or if the server is configured to roll
 * back the whole transaction.
 */
export function batchProcedure({ batch, lock, gone, floor }: MysqlNames): string {
  const body = `BEGIN
    DECLARE v_now BIGINT DEFAULT ${NOW};
    DECLARE v_floor, v_ttl, v_fence, v_new, v_done BIGINT DEFAULT 0;
    DECLARE v_key ${TEXT(512)};
    DECLARE v_owner ${TEXT(128)};
    DECLARE entries CURSOR FOR
      SELECT e.k, e.o, e.ttl, l.fence IS NULL FROM JSON_TABLE(p_entries, '$[*]' COLUMNS (
          nth FOR ORDINALITY, k ${TEXT(512)} PATH '$[0]', o ${TEXT(128)} PATH '$[1]', ttl BIGINT PATH '$[2]')) AS e
        LEFT JOIN ${lock} AS l FORCE INDEX (PRIMARY) ON l.\`key\` = e.k
       WHERE IF(l.fence IS NULL, e.ttl > 0 AND (SELECT 1 FROM ${gone} AS g WHERE g.\`key\` = e.k LIMIT 1) IS NULL,
             ${applies('e.o', 'e.ttl')})
       ORDER BY e.nth;
    DECLARE CONTINUE HANDLER FOR NOT FOUND SET v_done = 1;
    DECLARE CONTINUE HANDLER FOR ${LOCK_WAIT_TIMEOUT} BEGIN
      IF NOT v_new OR @@innodb_rollback_on_timeout OR ${NOW} - v_now > 500000 THEN RESIGNAL; END IF;
      SET v_done = 1;
    END;
    OPEN entries;
    ${readFloor(floor, 'v_floor')}
    every: LOOP
      SET v_done = 0;
      FETCH entries INTO v_key, v_owner, v_ttl, v_new;
      IF v_done THEN LEAVE every; END IF;
      IF v_new THEN
        SET v_fence = GREATEST(v_floor + 1, v_now);
        ${NO_WAIT} INSERT IGNORE INTO ${lock} (\`key\`, owner, fence, lease_until, closed_until)
        VALUES (v_key, v_owner, v_fence, v_now + v_ttl * 1000, v_now + (v_ttl + p_delay) * 1000);
        IF ROW_COUNT() <> 1 OR v_done THEN ITERATE every; END IF;
      ELSE
        SELECT GREATEST(l.fence + 1, v_now) INTO v_fence FROM ${lock} AS l
         WHERE l.\`key\` = v_key AND ${applies('v_owner', 'v_ttl')} FOR UPDATE SKIP LOCKED;
        IF v_done THEN
          ITERATE every;
        ELSEIF v_ttl > 0 THEN
          UPDATE ${lock} SET owner = v_owner, fence = v_fence, lingers = 0, lease_until = v_now + v_ttl * 1000,
                 closed_until = v_now + (v_ttl + p_delay) * 1000 WHERE \`key\` = v_key;
        ELSE
          UPDATE ${lock} SET ${FREE}, released = v_owner WHERE \`key\` = v_key;
        END IF;
      END IF;
      SET v_reply = CONCAT_WS(_ascii' ', v_reply, CONCAT(v_key, _ascii'=', v_fence));
    END LOOP;
    CLOSE entries;
  END`;
  return transactionAround(batch, ['p_entries JSON', 'p_delay BIGINT'], body);
}
