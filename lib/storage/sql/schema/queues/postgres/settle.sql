-- Ends or renews deliveries, and sets `q.applied` to a 1 or 0 for each. A settlement is an array:
--
--   0 action: ack, nack, return, bury, or keep (renew)    3 the delay of a nack, or the new visibility timeout
--   1 the message's id                                    4 the cause, if the message is dead-lettered
--   2 the fencing token of the delivery                   5 1 if an earlier settlement names the same message
CREATE OR REPLACE FUNCTION {{settle}}(q record, p_settlements jsonb)
RETURNS record LANGUAGE plpgsql AS $$
DECLARE
  v_applied int[] := array_fill(0, ARRAY[jsonb_array_length(p_settlements)]);
  v_rows tid[];
  v_spots bigint[];
  -- The indexes of the settlements that are applied all at once.
  v_bulk int[];
  v_keys text[];
  v_key text;
  v_nth int;
  v_shelf text;
  v_spot bigint;
  s record;
  m record;
BEGIN
  -- Renewals or acknowledgements of messages in flight, all at once. Renewals have requests of their own.
  IF p_settlements->0->>0 = 'keep' THEN
    SELECT array_agg(a.row_id), array_agg(t.n), array_agg(q.now + (t.e->3)::bigint), q.now + min((t.e->3)::bigint)
      INTO v_rows, v_bulk, v_spots, v_spot
      FROM jsonb_array_elements(p_settlements) WITH ORDINALITY AS t(e, n), {{find_message}}(t.e->>1) AS a
     WHERE t.e->>0 = 'keep' AND a.queue = q.name AND a.shelf = 'f' AND a.fence = (t.e->2)::bigint;
    IF v_rows IS NOT NULL THEN
      UPDATE {{messages}} AS r SET spot = v_spots[t.n]
        FROM unnest(v_rows) WITH ORDINALITY AS t(row_id, n) WHERE r.ctid = t.row_id;
      q := {{count}}(q, 'f', 'f', v_spot, cardinality(v_rows));
      q.scheduled := LEAST(q.scheduled, v_spot);
    END IF;
  ELSE
    SELECT array_agg(a.row_id), array_agg(t.n), array_agg(a.line) FILTER (WHERE a.heads = 1)
      INTO v_rows, v_bulk, v_keys
      FROM jsonb_array_elements(p_settlements) WITH ORDINALITY AS t(e, n), {{find_message}}(t.e->>1) AS a
     WHERE t.e->>0 = 'ack' AND t.e->5 = '0' AND a.queue = q.name AND a.shelf = 'f' AND a.fence <= (t.e->2)::bigint;
    IF v_rows IS NOT NULL THEN
      DELETE FROM {{messages}} WHERE ctid = ANY (v_rows);
      q := {{count}}(q, 'f', '', 0, cardinality(v_rows));
      FOREACH v_key IN ARRAY COALESCE(v_keys, '{}') LOOP
        q := {{advance_key}}(q, v_key);
      END LOOP;
    END IF;
  END IF;
  IF cardinality(v_bulk) = cardinality(v_applied) THEN
    q.applied := repeat('1', cardinality(v_bulk));
    RETURN q;
  END IF;
  FOREACH v_nth IN ARRAY COALESCE(v_bulk, '{}') LOOP
    v_applied[v_nth] := 1;
  END LOOP;

  -- The others, in order.
  FOR s IN
    SELECT t.n::int, t.e->>0 AS action, t.e->>1 AS id, (t.e->2)::bigint AS fence, (t.e->3)::bigint AS delay, t.e->>4 AS cause
      FROM jsonb_array_elements(p_settlements) WITH ORDINALITY AS t(e, n)
     WHERE v_applied[t.n] = 0
  LOOP
    -- A higher token belongs to a later delivery. A lower one is left by a failover that lost this delivery.
    SELECT * INTO m FROM {{find_message}}(s.id) AS f WHERE f.queue = q.name AND f.fence <= s.fence;
    CONTINUE WHEN NOT FOUND;
    CONTINUE WHEN s.action = 'keep' AND (m.fence < s.fence OR m.shelf NOT IN ('f', '1', '2', '3'));
    v_applied[s.n] := 1;

    IF s.action = 'ack' THEN
      DELETE FROM {{messages}} WHERE ctid = m.row_id;
      q := {{count}}(q, m.shelf, '', 0, 1);
      IF m.heads = 1 THEN
        q := {{advance_key}}(q, m.line);
      END IF;
    ELSIF q.dead_queue <> '' AND (s.action = 'bury' OR (s.action = 'nack' AND m.deliveries >= q.max_deliveries)) THEN
      q := {{dead_letter}}(q, m.id, s.cause);
    ELSE
      IF s.action <> 'keep' THEN
        -- A new token, so that no further settlement of this delivery applies.
        q.last := GREATEST(q.last + 1, q.now);
        m.fence := q.last;
        IF s.action = 'return' THEN m.deliveries := GREATEST(m.deliveries - 1, 0); ELSE m.until := {{never}}; END IF;
      END IF;
      IF s.action = 'keep' OR (s.action = 'nack' AND s.delay > 0) THEN
        v_shelf := CASE s.action WHEN 'keep' THEN 'f' ELSE 'l' END;
        v_spot := q.now + s.delay;
        q.scheduled := LEAST(q.scheduled, v_spot);
      ELSE
        v_shelf := {{shelf_of(m.place)}};
        v_spot := m.place;
      END IF;
      UPDATE {{messages}} SET shelf = v_shelf, spot = v_spot, fence = m.fence, deliveries = m.deliveries, until = m.until
       WHERE ctid = m.row_id;
      q := {{count}}(q, m.shelf, v_shelf, v_spot, 1);
    END IF;
  END LOOP;

  q.applied := array_to_string(v_applied, '');
  RETURN q;
END $$;
