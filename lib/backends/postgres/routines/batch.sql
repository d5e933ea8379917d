-- Applies the exclusive claims and releases of many keys in one transaction. Each array has one element per entry, and a
-- TTL of 0 marks a release. The entries are sorted by key, and a key's releases precede its claims.
--
-- Returns one reply per entry, separated by tabs. A reply is that of `claim` or `release`, with its notifications, or
-- 'l' or '-' as in `try_claim`. No entry waits for an existing row, so batches cannot deadlock, and a transaction that
-- has locked a row delays only that key.
CREATE OR REPLACE FUNCTION {{batch}}(
  p_keys text[], p_owners text[], p_ttls_ms integer[], p_queues boolean[], p_channels text[], p_delay_ms integer
) RETURNS text LANGUAGE plpgsql {{planner_settings}} SET plan_cache_mode = force_generic_plan AS $$
#variable_conflict use_column
DECLARE
  v_replies text[];
  v_reply text;
  v_is_durable boolean := false;
BEGIN
  {{limit_lock_waits}}
  v_replies := {{batch_uncontended}}(p_keys, p_owners, p_ttls_ms, p_channels, p_delay_ms);

  FOR v_nth IN 1..cardinality(p_keys) LOOP
    v_reply := v_replies[v_nth];
    IF v_reply IS NULL AND p_ttls_ms[v_nth] = 0 THEN
      v_reply := {{try_release}}(p_keys[v_nth], p_owners[v_nth]);
      IF v_reply IS NULL THEN
        PERFORM FROM {{locks}} AS l WHERE {{is_latest(l, p_keys[v_nth])}}
            AND l.owner = p_owners[v_nth] AND NOT l.lingers AND l.lease_until > clock_timestamp();
        v_reply := CASE WHEN FOUND THEN 'l' ELSE '-' END;
      END IF;
    ELSIF v_reply IS NULL THEN
      v_reply := coalesce(
        CASE WHEN NOT p_queues[v_nth] THEN {{describe_holder}}(p_keys[v_nth], p_owners[v_nth]) END,
        {{try_claim}}(p_keys[v_nth], p_owners[v_nth], p_ttls_ms[v_nth], p_delay_ms, p_queues[v_nth], p_channels[v_nth]));
    END IF;
    v_replies[v_nth] := v_reply;
    v_is_durable := v_is_durable OR left(v_reply, 1) IN ('g', '1');
  END LOOP;

  -- Queue entries need not survive a crash of the server, so only grants and releases wait for the disk.
  IF NOT v_is_durable THEN
    PERFORM set_config('synchronous_commit', 'off', true);
  END IF;
  RETURN array_to_string(v_replies, chr(9));
END $$;
