/** The PostgreSQL function that maintains the summary of a lock's shared and semaphore holders. */
import {
  ADMITS_US,
  RECOUNT_THRESHOLD,
  encodeSummary,
  REFUSES_US,
  SUMMARY_PREFIX,
} from '../../shared/sql/holder-summary.js';
import { isLatest } from '../../../sql/postgres/latest.js';
import type { PostgresNames } from '../postgres-names.js';
import { MICROS } from '../../../sql/postgres/timestamps.js';

/** The `owner` column of the lock row `t` after a shared holder has left. */
export function summaryWithout(take: string): string {
  const part = (nth: number): string => `split_part(t.owner, ' ', ${nth})`;
  const left = {
    mode: part(2),
    permits: part(3),
    taken: `${part(4)}::bigint - ${take}`,
    heads: `${part(5)}::bigint - 1`,
    countedAt: part(6),
  };
  return `CASE WHEN starts_with(t.owner, '${SUMMARY_PREFIX} ') THEN ${encodeSummary(left)} ELSE t.owner END`;
}

/**
 * Summarizes a key's holders, optionally for a claim. The lock row must be locked. A recount also deletes expired
 * holders, except those being renewed.
 */
export function count({ lock, holder, count: name }: PostgresNames): string {
  const sum = { mode: 'mode', permits: 'permits', taken: 'taken', heads: 'heads', countedAt: 'counted_at' };
  return `
CREATE OR REPLACE FUNCTION ${name}(p_key text, p_kept text, p_mode text, p_take integer, p_permits integer,
  OUT heads bigint, OUT mode text, OUT taken bigint, OUT permits integer, OUT counted_at bigint,
  OUT dropped integer, OUT first_end timestamptz, OUT last_end timestamptz) LANGUAGE plpgsql AS $$
#variable_conflict use_column
DECLARE
  v_kept text[] := string_to_array(p_kept, ' ');
  v_now bigint := ${MICROS};
  v_fits boolean;
  v_many boolean := false;
  v_most integer;
BEGIN
  dropped := 0;
  IF v_kept[1] = '${SUMMARY_PREFIX}' AND v_kept[5]::bigint > ${RECOUNT_THRESHOLD} THEN
    v_many := true;
    mode := v_kept[2];
    permits := v_kept[3];
    taken := v_kept[4];
    heads := v_kept[5];
    counted_at := v_kept[6];
    v_fits := p_mode IS NULL OR (mode = p_mode AND (mode <> 'p' OR taken + p_take <= least(permits, p_permits)));
    IF v_now - counted_at BETWEEN 0 AND heads * (CASE WHEN v_fits THEN ${ADMITS_US} ELSE ${REFUSES_US} END) THEN
      RETURN;
    END IF;
  END IF;
  LOOP
    SELECT count(*), min(h.mode), coalesce(sum(h.take), 0), min(h.permits), max(h.permits), min(h.closed_until), max(h.closed_until)
      INTO heads, mode, taken, permits, v_most, first_end, last_end FROM ${holder} AS h WHERE h.key = p_key;
    EXIT WHEN dropped > 0 OR heads = 0 OR first_end > clock_timestamp();
    DELETE FROM ${holder} AS h WHERE h.ctid = ANY (ARRAY(
      SELECT t.ctid FROM ${holder} AS t WHERE t.key = p_key AND t.closed_until <= clock_timestamp() FOR UPDATE SKIP LOCKED));
    GET DIAGNOSTICS dropped = ROW_COUNT;
    EXIT WHEN dropped = 0;
  END LOOP;
  counted_at := CASE WHEN heads = 0 OR permits = v_most THEN v_now ELSE 0 END;
  IF heads > ${RECOUNT_THRESHOLD} OR (v_many AND heads > 0) THEN
    UPDATE ${lock} AS t SET owner = ${encodeSummary(sum)} WHERE ${isLatest(lock, 't', 'p_key')};
  END IF;
END $$;
`;
}
