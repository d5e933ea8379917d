-- Applies requests for one key in one transaction: the releases of shared and semaphore leases, and then claims in order.
-- Each array after `p_released` has one element per claim. Like a single request, it waits for the key's row.
--
-- Returns one reply per release and then per claim, separated by tabs. A reply is that of `release` or `claim`, with its
-- notifications, or '-' for a release without effect, whose lease is guarded or gone.
CREATE OR REPLACE FUNCTION {{batch_key}}(
  p_key text, p_released text[], p_owners text[], p_modes text[], p_takes integer[], p_permits integer[],
  p_ttls_ms integer[], p_queues boolean[], p_channels text[], p_delay_ms integer
) RETURNS text LANGUAGE plpgsql {{planner_settings}} SET plan_cache_mode = force_generic_plan AS $$
#variable_conflict use_column
DECLARE
  v_commit_mode text := current_setting('synchronous_commit');
  v_is_durable boolean := false;
  v_replies text[] := array_fill('-'::text, ARRAY[cardinality(p_released)]);
  v_claim_replies text[];
  v_released integer[];
  v_taken bigint;
  v_nth integer;
  v_last integer := 0;
BEGIN
  {{limit_lock_waits}}
  IF cardinality(p_released) > 0 THEN
    PERFORM FROM {{locks}} AS l {{latest(l, p_key)}} FOR NO KEY UPDATE;
    WITH deleted AS (
      DELETE FROM {{holders}} AS h WHERE h.ctid = ANY (ARRAY(
        SELECT own.row_id FROM unnest(p_released) AS e (owner) CROSS JOIN LATERAL (
          SELECT n.ctid AS row_id FROM {{holders}} AS n
           WHERE n.key = p_key AND n.owner = e.owner AND NOT n.lingers AND n.lease_until > clock_timestamp()
           LIMIT 1 FOR UPDATE SKIP LOCKED) AS own))
      RETURNING h.owner, h.take
    )
    SELECT array_agg(array_position(p_released, d.owner)), sum(d.take) INTO v_released, v_taken FROM deleted AS d;
  END IF;
  IF v_released IS NOT NULL THEN
    FOREACH v_nth IN ARRAY v_released LOOP
      v_replies[v_nth] := '1';
    END LOOP;
    UPDATE {{locks}} AS l SET owner = {{reduce_summary}}(l.owner, v_taken, cardinality(v_released))
     WHERE {{is_latest(l, p_key)}};
    v_replies[v_nth] := '1' || {{clean_up}}(p_key);
    v_is_durable := true;
  END IF;

  v_nth := 1;
  WHILE v_nth <= cardinality(p_owners) LOOP
    -- The claims up to `v_last` have the same terms, so one call may grant them all.
    v_last := greatest(v_last, v_nth);
    WHILE p_modes[v_last + 1] = p_modes[v_nth] AND p_takes[v_last + 1] = p_takes[v_nth]
      AND p_permits[v_last + 1] = p_permits[v_nth] AND p_ttls_ms[v_last + 1] = p_ttls_ms[v_nth]
      AND p_channels[v_last + 1] = p_channels[v_nth]
    LOOP
      v_last := v_last + 1;
    END LOOP;
    v_claim_replies := string_to_array({{claim_slow_path}}(
      p_key, p_owners[v_nth], p_modes[v_nth], p_takes[v_nth], p_permits[v_nth], p_ttls_ms[v_nth], p_delay_ms,
      p_queues[v_nth], p_channels[v_nth], p_owners[v_nth + 1 : v_last]), chr(9));
    v_is_durable := v_is_durable OR starts_with(v_claim_replies[1], 'g');
    v_replies := v_replies || v_claim_replies;
    v_nth := v_nth + cardinality(v_claim_replies);
  END LOOP;

  -- A refused claim has made the commit asynchronous, but grants and releases wait for the disk.
  IF v_is_durable THEN
    PERFORM set_config('synchronous_commit', v_commit_mode, true);
  END IF;
  RETURN array_to_string(v_replies, chr(9));
END $$;
