/** The MySQL procedure that maintains the summary of a lock's shared and semaphore holders. */
import {
  ADMITS_US,
  RECOUNT_THRESHOLD,
  encodeSummary,
  REFUSES_US,
  SUMMARY_PREFIX,
} from '../../shared/sql/holder-summary.js';
import type { MysqlNames } from '../mysql-names.js';
import { TEXT } from '../tables.js';
import { NOW } from '../../../sql/mysql/fragments.js';
import { KEY, procedure } from './procedure.js';

const part = (text: string, nth: number): string =>
  `SUBSTRING_INDEX(SUBSTRING_INDEX(${text}, ' ', ${nth}), ' ', -1)`;

/** The `owner` column after a shared holder has left; unchanged unless it contains a summary. */
export function summaryWithout(take: string): string {
  const left = {
    mode: part('owner', 2),
    permits: part('owner', 3),
    taken: `${part('owner', 4)} - ${take}`,
    heads: `${part('owner', 5)} - 1`,
    countedAt: part('owner', 6),
  };
  return `IF(owner LIKE '${SUMMARY_PREFIX} %', ${encodeSummary(left)}, owner)`;
}

/**
 * Summarizes a key's holders, optionally for a claim. The lock row must be locked.
 *
 * A recount also deletes expired holders, one by one after a non-locking read: a searching DELETE would wait for live
 * rows, which a guarded transaction may have locked.
 */
export function countProcedure({ lock, holder, count }: MysqlNames): string {
  const sum = {
    mode: 'o_mode',
    permits: 'o_permits',
    taken: 'o_taken',
    heads: 'o_heads',
    countedAt: 'o_counted',
  };
  const parameters = [
    KEY,
    `p_kept ${TEXT(128)}`,
    'p_mode CHAR(1) CHARACTER SET ascii COLLATE ascii_bin',
    'p_take INT',
    'p_permits INT',
    'OUT o_heads BIGINT',
    'OUT o_mode CHAR(1) CHARACTER SET ascii COLLATE ascii_bin',
    'OUT o_taken BIGINT',
    'OUT o_permits INT',
    'OUT o_counted BIGINT',
  ];
  return procedure(
    count,
    parameters,
    `
  step: BEGIN
    DECLARE v_now BIGINT DEFAULT ${NOW};
    DECLARE v_after ${TEXT(128)} DEFAULT '';
    DECLARE v_dead, v_gone ${TEXT(128)};
    DECLARE v_most INT;
    DECLARE v_many TINYINT DEFAULT 0;
    IF p_kept LIKE '${SUMMARY_PREFIX} %' THEN
      SET o_mode = ${part('p_kept', 2)}, o_permits = ${part('p_kept', 3)}, o_taken = ${part('p_kept', 4)},
          o_heads = ${part('p_kept', 5)}, o_counted = ${part('p_kept', 6)};
      SET v_many = o_heads > ${RECOUNT_THRESHOLD};
      IF v_many AND v_now - o_counted BETWEEN 0 AND o_heads * IF(p_mode IS NULL OR (o_mode = p_mode
          AND (o_mode <> 'p' OR o_taken + p_take <= LEAST(o_permits, p_permits))), ${ADMITS_US}, ${REFUSES_US}) THEN
        LEAVE step;
      END IF;
    END IF;
    REPEAT
      SET v_dead = NULL, v_gone = NULL;
      SELECT owner INTO v_dead FROM ${holder}
       WHERE \`key\` = p_key AND owner > v_after AND closed_until <= v_now ORDER BY owner LIMIT 1;
      IF v_dead IS NOT NULL THEN
        SELECT owner INTO v_gone FROM ${holder}
         WHERE \`key\` = p_key AND owner = v_dead AND closed_until <= v_now FOR UPDATE SKIP LOCKED;
        DELETE FROM ${holder} WHERE \`key\` = p_key AND owner = v_gone;
        SET v_after = v_dead;
      END IF;
    UNTIL v_dead IS NULL END REPEAT;
    SELECT COUNT(*), MIN(mode), COALESCE(SUM(take), 0), MIN(permits), MAX(permits)
      INTO o_heads, o_mode, o_taken, o_permits, v_most FROM ${holder} WHERE \`key\` = p_key;
    SET o_counted = IF(o_heads = 0 OR o_permits = v_most, v_now, 0);
    IF o_heads > ${RECOUNT_THRESHOLD} OR (v_many AND o_heads > 0) THEN
      UPDATE ${lock} SET owner = ${encodeSummary(sum)} WHERE \`key\` = p_key;
    END IF;
  END;`,
  );
}
