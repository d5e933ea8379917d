/** The PostgreSQL functions that register and wake waiting consumers, which the `ears` column lists. */
import { presence } from '../../postgres/presence.js';
import type { QueueNames } from './state.js';

/** The length of `until|` in a consumer entry, `until|channel|message`. */
const BEFORE = 17;
/** A consumer whose poll is this overdue counts as gone. */
const ABSENT_US = 1_000_000;

/** Appends a consumer, replacing its earlier entry. */
export function listenFunction({ listen }: QueueNames): string {
  return `CREATE OR REPLACE FUNCTION ${listen}(p_ears text, p_ear text, p_until bigint, p_now bigint) RETURNS text LANGUAGE sql AS $$
  SELECT concat_ws(' ', (SELECT string_agg(e, ' ' ORDER BY n) FROM unnest(string_to_array(p_ears, ' ')) WITH ORDINALITY AS t(e, n)
    WHERE substr(e, ${BEFORE + 1}) <> p_ear AND left(e, ${BEFORE - 1})::bigint > p_now - ${ABSENT_US}), p_until || '|' || p_ear)
$$`;
}

/**
 * Notifies one consumer and returns the rest. For a ready message it picks the longest waiter; for a future due time,
 * the one whose next poll is latest and would miss it. NOTIFY does not report listeners, so their advisory lock proves
 * presence.
 */
export function tellFunction({ tell }: QueueNames): string {
  return `CREATE OR REPLACE FUNCTION ${tell}(p_ears text, p_due bigint, p_now bigint) RETURNS text LANGUAGE plpgsql AS $$
DECLARE
  v_ears text[];
  v_ear text;
  v_channel text;
BEGIN
  IF p_ears = '' THEN
    RETURN '';
  END IF;
  v_ears := string_to_array(p_ears, ' ');
  FOR v_ear IN SELECT t.e FROM unnest(v_ears) WITH ORDINALITY AS t(e, n) WHERE left(t.e, ${BEFORE - 1})::bigint > p_due
                ORDER BY CASE WHEN p_due = 0 THEN t.n ELSE -left(t.e, ${BEFORE - 1})::bigint END LOOP
    v_ears := array_remove(v_ears, v_ear);
    v_channel := split_part(v_ear, '|', 2);
    IF left(v_ear, ${BEFORE - 1})::bigint > p_now - ${ABSENT_US} AND NOT pg_try_advisory_xact_lock_shared(${presence("'=' || v_channel")}) THEN
      -- the time tells copies of a message from the next one
      PERFORM pg_notify(v_channel, substr(v_ear, ${BEFORE + 2} + length(v_channel)) || '#' || p_now);
      EXIT;
    END IF;
  END LOOP;
  RETURN array_to_string(v_ears, ' ');
END $$`;
}
