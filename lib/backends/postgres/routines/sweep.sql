-- Scans the `p_limit` keys after `p_after`, and deletes those that have been unused for an hour. It raises the floor, so
-- that their fencing tokens keep increasing. Returns the last key scanned, or '' at the end of the table.
CREATE OR REPLACE FUNCTION {{sweep}}(p_after text, p_limit integer)
RETURNS text LANGUAGE plpgsql {{planner_settings}} AS $$
#variable_conflict use_column
DECLARE
  -- A fencing token is at least the time of its grant, in microseconds.
  v_cutoff bigint := (extract(epoch FROM clock_timestamp() - interval '1 hour') * 1000000)::bigint;
  v_keys text[];
  v_old_keys text[];
  v_key text;
  v_fence bigint;
  v_notifications text := '';
BEGIN
  PERFORM set_config('synchronous_commit', 'off', true);
  SELECT array_agg(l.key ORDER BY l.key), array_agg(l.key) FILTER (WHERE l.fence < v_cutoff) INTO v_keys, v_old_keys
    FROM (SELECT l.key, l.fence FROM {{locks}} AS l WHERE l.key > p_after ORDER BY l.key LIMIT p_limit) AS l;

  WITH unused AS (
    SELECT l.key FROM {{locks}} AS l
     WHERE l.key = ANY (v_old_keys) AND NOT l.crowded AND l.fence < v_cutoff
       AND l.closed_until <= clock_timestamp() AND l.marked_until <= clock_timestamp()
       FOR UPDATE SKIP LOCKED
  ), deleted AS (
    DELETE FROM {{locks}} AS l USING unused AS u WHERE l.key = u.key RETURNING l.key, l.fence
  ), deleted_fronts AS (
    DELETE FROM {{queue_fronts}} AS f USING deleted AS d WHERE f.key = d.key
  )
  SELECT max(d.fence) INTO v_fence FROM deleted AS d;
  IF v_fence IS NOT NULL THEN
    INSERT INTO {{fence_floor}} AS f (fence) VALUES (v_fence)
    ON CONFLICT (one) DO UPDATE SET fence = v_fence WHERE f.fence < v_fence;
  END IF;

  -- Removes waiters and shared holders that have died, so that the next sweep can delete their keys.
  FOR v_key IN
    SELECT l.key FROM {{locks}} AS l
     WHERE l.key = ANY (v_old_keys) AND l.crowded AND l.fence < v_cutoff FOR NO KEY UPDATE SKIP LOCKED
  LOOP
    v_notifications := v_notifications || {{clean_up}}(v_key);
  END LOOP;
  RETURN CASE WHEN cardinality(v_keys) = p_limit THEN v_keys[p_limit] ELSE '' END || v_notifications;
END $$;
