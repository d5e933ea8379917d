-- Summarizes the shared and semaphore holders of a key, optionally for a claim. The key's row must be locked.
--
-- The unused `owner` column caches the result as `+ MODE PERMITS TAKEN TOTAL COUNTED_AT`, and is passed as `p_summary`.
-- Every new holder is added to it, so it never undercounts: it is safe for admitting a claim, and is trusted briefly for
-- refusing one. COUNTED_AT is 0 if the holders disagree on the permits, which disables it. A recount also deletes the
-- expired holders, except those being renewed or guarded.
CREATE OR REPLACE FUNCTION {{count_holders}}(
  p_key text, p_summary text, p_mode text, p_take integer, p_permits integer,
  OUT total bigint, OUT mode text, OUT taken bigint, OUT permits integer, OUT counted_at bigint,
  OUT expired integer, OUT first_end timestamptz, OUT last_end timestamptz
) LANGUAGE plpgsql AS $$
#variable_conflict use_column
DECLARE
  v_fields text[] := string_to_array(p_summary, ' ');
  v_now bigint := {{now_us}};
  v_fits boolean;
  v_had_many boolean := false;
  v_max_permits integer;
BEGIN
  expired := 0;
  IF v_fields[1] = '{{summary_prefix}}' AND v_fields[5]::bigint > {{recount_threshold}} THEN
    v_had_many := true;
    mode := v_fields[2];
    permits := v_fields[3];
    taken := v_fields[4];
    total := v_fields[5];
    counted_at := v_fields[6];
    v_fits := p_mode IS NULL OR (mode = p_mode AND (mode <> 'p' OR taken + p_take <= least(permits, p_permits)));
    IF v_now - counted_at BETWEEN 0 AND total * (CASE WHEN v_fits THEN {{admits_us}} ELSE {{refuses_us}} END) THEN
      RETURN;
    END IF;
  END IF;

  LOOP
    SELECT count(*), min(h.mode), coalesce(sum(h.take), 0), min(h.permits), max(h.permits),
           min(h.closed_until), max(h.closed_until)
      INTO total, mode, taken, permits, v_max_permits, first_end, last_end
      FROM {{holders}} AS h WHERE h.key = p_key;
    EXIT WHEN expired > 0 OR total = 0 OR first_end > clock_timestamp();
    DELETE FROM {{holders}} AS h WHERE h.ctid = ANY (ARRAY(
      SELECT e.ctid FROM {{holders}} AS e
       WHERE e.key = p_key AND e.closed_until <= clock_timestamp() FOR UPDATE SKIP LOCKED));
    GET DIAGNOSTICS expired = ROW_COUNT;
    EXIT WHEN expired = 0;
  END LOOP;
  counted_at := CASE WHEN total = 0 OR permits = v_max_permits THEN v_now ELSE 0 END;
  IF total > {{recount_threshold}} OR (v_had_many AND total > 0) THEN
    UPDATE {{locks}} AS l SET owner = concat_ws(' ', '{{summary_prefix}}', mode, permits, taken, total, counted_at)
     WHERE {{is_latest(l, p_key)}};
  END IF;
END $$;
