-- Extends leases to their TTL, and never revives an expired one. Returns a digit per lease: 1 if it is renewed, 0 if it
-- is gone, and 2 if it was skipped because its row stayed locked and must not delay the others.
CREATE OR REPLACE FUNCTION {{renew}}(p_keys text[], p_owners text[], p_ttls_ms integer[])
RETURNS text LANGUAGE plpgsql {{planner_settings}} AS $$
#variable_conflict use_column
DECLARE
  v_digits text[] := array_fill('0'::text, ARRAY[cardinality(p_keys)]);
  v_nth integer;
  v_ttl interval;
BEGIN
  -- One statement renews the exclusive leases whose rows are not locked. Each keeps its lock delay.
  FOR v_nth IN
    WITH locked AS MATERIALIZED (
      SELECT e.nth, e.ttl_ms * interval '1 millisecond' AS ttl, own.row_id
        FROM unnest(p_keys, p_owners, p_ttls_ms) WITH ORDINALITY AS e (key, owner, ttl_ms, nth)
       CROSS JOIN LATERAL (
         SELECT l.ctid AS row_id FROM {{locks}} AS l
          WHERE {{is_latest(l, e.key)}} AND l.owner = e.owner LIMIT 1 FOR NO KEY UPDATE SKIP LOCKED) AS own
    )
    UPDATE {{locks}} AS l
       SET lease_until = clock_timestamp() + e.ttl,
           closed_until = clock_timestamp() + e.ttl + (l.closed_until - l.lease_until)
      FROM locked AS e WHERE l.ctid = e.row_id AND NOT l.lingers AND l.lease_until > clock_timestamp()
    RETURNING e.nth
  LOOP
    v_digits[v_nth] := '1';
  END LOOP;

  -- A second one does the same for shared leases. In the loop below, each would take a transaction ID of its own.
  FOR v_nth IN
    WITH locked AS MATERIALIZED (
      SELECT e.nth, e.ttl_ms * interval '1 millisecond' AS ttl, own.row_id
        FROM unnest(p_keys, p_owners, p_ttls_ms, v_digits) WITH ORDINALITY AS e (key, owner, ttl_ms, digit, nth)
       CROSS JOIN LATERAL (
         SELECT h.ctid AS row_id FROM {{holders}} AS h
          WHERE h.key = e.key AND h.owner = e.owner LIMIT 1 FOR NO KEY UPDATE SKIP LOCKED) AS own
       WHERE e.digit = '0'
    )
    UPDATE {{holders}} AS h
       SET lease_until = clock_timestamp() + e.ttl,
           closed_until = clock_timestamp() + e.ttl + (h.closed_until - h.lease_until)
      FROM locked AS e WHERE h.ctid = e.row_id AND NOT h.lingers AND h.lease_until > clock_timestamp()
    RETURNING e.nth
  LOOP
    v_digits[v_nth] := '1';
  END LOOP;

  -- The others have a locked row, or are gone. The wait is short, because many rows are now locked.
  {{shorten_lock_waits}}
  FOR v_nth IN SELECT n FROM generate_subscripts(v_digits, 1) AS n WHERE v_digits[n] = '0' ORDER BY p_keys[n] LOOP
    v_ttl := p_ttls_ms[v_nth] * interval '1 millisecond';
    BEGIN
      IF EXISTS (SELECT FROM {{locks}} AS l WHERE {{is_latest(l, p_keys[v_nth])}} AND l.owner = p_owners[v_nth]) THEN
        -- The row is locked first, because an update by ctid that has to wait may match nothing.
        PERFORM FROM {{locks}} AS l {{latest(l, p_keys[v_nth])}} FOR NO KEY UPDATE;
        UPDATE {{locks}} AS l
           SET lease_until = clock_timestamp() + v_ttl,
               closed_until = clock_timestamp() + v_ttl + (l.closed_until - l.lease_until)
         WHERE {{is_latest(l, p_keys[v_nth])}}
           AND l.owner = p_owners[v_nth] AND NOT l.lingers AND l.lease_until > clock_timestamp();
      ELSE
        UPDATE {{holders}} AS h
           SET lease_until = clock_timestamp() + v_ttl,
               closed_until = clock_timestamp() + v_ttl + (h.closed_until - h.lease_until)
         WHERE h.key = p_keys[v_nth]
           AND h.owner = p_owners[v_nth] AND NOT h.lingers AND h.lease_until > clock_timestamp();
      END IF;
      IF FOUND THEN
        v_digits[v_nth] := '1';
      END IF;
    EXCEPTION WHEN lock_not_available THEN
      v_digits[v_nth] := '2';
      -- After one timeout, the remaining leases do not wait.
      PERFORM set_config('lock_timeout', '1', true);
    END;
  END LOOP;
  RETURN array_to_string(v_digits, '');
END $$;
