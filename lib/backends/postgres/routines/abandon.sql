-- Removes an owner's queue entry and lease, leaves a tombstone for `p_keep_ms`, and notifies the next waiters. It creates
-- the key's row if needed, so that a claim in flight waits for it and then sees the tombstone.
--
-- Returns '1', or '0' if a guarded transaction kept it from marking the row, in which case a late claim could overlook
-- the tombstone. If the owner's own lease is guarded, it fails at once instead of occupying a connection.
CREATE OR REPLACE FUNCTION {{abandon}}(p_key text, p_owner text, p_keep_ms integer)
RETURNS text LANGUAGE plpgsql {{planner_settings}} AS $$
#variable_conflict use_column
DECLARE
  v_lock {{locks}}%ROWTYPE;
  v_keep interval := p_keep_ms * interval '1 millisecond';
  v_until timestamptz := clock_timestamp() + v_keep;
  v_is_guarded boolean := false;
  v_take integer;
BEGIN
  {{limit_lock_waits}}
  -- Lock the key's row, waiting for other lock requests but not for a guarded transaction.
  SELECT * INTO v_lock FROM {{locks}} AS l {{latest(l, p_key)}} FOR NO KEY UPDATE SKIP LOCKED;
  IF NOT FOUND THEN
    v_is_guarded := {{is_guarded}}(p_key);
    IF v_is_guarded THEN
      SELECT * INTO v_lock FROM {{locks}} AS l {{latest(l, p_key)}};
    ELSE
      SELECT * INTO v_lock FROM {{locks}} AS l {{latest(l, p_key)}} FOR NO KEY UPDATE;
    END IF;
  END IF;

  IF v_is_guarded THEN
    IF v_lock.owner = p_owner THEN
      RAISE lock_not_available USING MESSAGE = 'a guarded transaction is open';
    END IF;
  ELSIF FOUND THEN
    IF v_lock.owner = p_owner AND NOT v_lock.lingers AND v_lock.lease_until > clock_timestamp() THEN
      PERFORM FROM {{locks}} AS l {{latest(l, p_key)}} FOR UPDATE NOWAIT;
    END IF;
    PERFORM FROM {{holders}} AS h
     WHERE h.key = p_key AND h.owner = p_owner AND h.lease_until > clock_timestamp() FOR UPDATE NOWAIT;
    -- The mark lasts longer than necessary, because the column is indexed and therefore expensive to change.
    UPDATE {{locks}} AS l SET marked_until = v_until + v_keep
     WHERE {{is_latest(l, p_key)}} AND l.marked_until < v_until;
  ELSE
    INSERT INTO {{locks}} AS l (key, fence, marked_until)
    SELECT p_key, coalesce(max(f.fence), 0), v_until FROM {{fence_floor}} AS f WHERE f.one
    ON CONFLICT (key) DO UPDATE SET marked_until = greatest(l.marked_until, excluded.marked_until);
  END IF;

  INSERT INTO {{tombstones}} AS t (key, owner, until) VALUES (p_key, p_owner, v_until)
  ON CONFLICT (key, owner) DO UPDATE SET until = excluded.until;
  DELETE FROM {{waiters}} AS w WHERE w.key = p_key AND w.owner = p_owner AND w.ticket >= {{queue_front(p_key)}};
  IF v_is_guarded THEN
    RETURN '0';
  END IF;

  -- Each new tombstone removes a few expired ones. Unlike clock_timestamp(), now() can bound an index scan.
  DELETE FROM {{tombstones}} AS t WHERE t.ctid = ANY (ARRAY(
    SELECT e.ctid FROM {{tombstones}} AS e WHERE e.until <= now() ORDER BY e.until LIMIT 8 FOR UPDATE SKIP LOCKED));

  UPDATE {{locks}} AS l SET {{freed}}
   WHERE {{is_latest(l, p_key)}} AND l.owner = p_owner AND NOT l.lingers AND l.lease_until > clock_timestamp();
  DELETE FROM {{holders}} AS h
   WHERE h.key = p_key AND h.owner = p_owner AND NOT h.lingers AND h.lease_until > clock_timestamp()
  RETURNING h.take INTO v_take;
  IF FOUND THEN
    UPDATE {{locks}} AS l SET owner = {{reduce_summary}}(l.owner, v_take) WHERE {{is_latest(l, p_key)}};
  END IF;
  RETURN '1' || {{clean_up}}(p_key);
END $$;
