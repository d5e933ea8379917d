-- Releases any lease, and replies as `release` does. It waits for the key's row: for other requests, and for the holder's
-- own guarded transactions, which may be about to end.
CREATE OR REPLACE FUNCTION {{release_slow_path}}(p_key text, p_owner text, p_linger_ms integer)
RETURNS text LANGUAGE plpgsql {{planner_settings}} AS $$
#variable_conflict use_column
DECLARE
  v_lock {{locks}}%ROWTYPE;
  v_own {{holders}}%ROWTYPE;
  v_linger_end timestamptz;
BEGIN
  -- Only the exclusive holder needs the lock mode that excludes guards.
  SELECT * INTO v_lock FROM {{locks}} AS l {{latest(l, p_key)}};
  IF v_lock.owner = p_owner THEN
    SELECT * INTO v_lock FROM {{locks}} AS l {{latest(l, p_key)}} FOR UPDATE;
  ELSE
    SELECT * INTO v_lock FROM {{locks}} AS l {{latest(l, p_key)}} FOR NO KEY UPDATE;
  END IF;
  IF NOT FOUND THEN
    RETURN '0';
  END IF;
  v_linger_end := clock_timestamp() + p_linger_ms * interval '1 millisecond';

  IF v_lock.owner = p_owner AND v_lock.lease_until > clock_timestamp() THEN
    IF v_lock.lingers THEN
      RETURN '1';
    ELSIF p_linger_ms > 0 THEN
      UPDATE {{locks}} AS l
         SET lingers = true, lease_until = v_linger_end, closed_until = v_linger_end, released = {{release_mark(p_owner)}}
       WHERE {{is_latest(l, p_key)}};
      RETURN '1';
    END IF;
    -- The row is now locked, so the usual release cannot skip it, and the next waiter still gets its handoff.
    RETURN {{release}}(p_key, p_owner, 0);
  END IF;

  SELECT * INTO v_own FROM {{holders}} AS h WHERE h.key = p_key AND h.owner = p_owner FOR UPDATE;
  IF NOT FOUND OR v_own.lease_until <= clock_timestamp() THEN
    RETURN CASE WHEN v_lock.released = {{release_mark(p_owner)}} THEN '1' ELSE '0' END;
  ELSIF v_own.lingers THEN
    RETURN '1';
  ELSIF p_linger_ms > 0 THEN
    UPDATE {{holders}} AS h SET lingers = true, lease_until = v_linger_end, closed_until = v_linger_end
     WHERE h.key = p_key AND h.owner = p_owner;
    RETURN '1';
  END IF;
  DELETE FROM {{holders}} AS h WHERE h.key = p_key AND h.owner = p_owner;
  UPDATE {{locks}} AS l SET released = {{release_mark(p_owner)}}, owner = {{reduce_summary}}(l.owner, v_own.take)
   WHERE {{is_latest(l, p_key)}};
  RETURN '1' || {{clean_up}}(p_key);
END $$;
