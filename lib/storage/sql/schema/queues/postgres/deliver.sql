-- Puts up to `p_take` messages in flight, then up to `p_prefetch` more that have no TTL and were never delivered. They
-- get consecutive fencing tokens, and `q.handled` counts them.
--
-- Each round reads the front of the best shelf, up to a gap or the first message that cannot be delivered, and updates
-- those rows in one statement.
CREATE OR REPLACE FUNCTION {{deliver}}(q record, p_take bigint, p_prefetch bigint, p_max_bytes bigint, p_visibility bigint)
RETURNS record LANGUAGE plpgsql AS $$
DECLARE
  -- From this push time on, a message may have a predecessor of its key that is yet to be admitted or enqueued.
  v_unordered_from bigint :=
    LEAST(q.outbox_from, CASE WHEN q.later > 0 AND q.later_from <= q.now THEN q.later_from + 1 END);
  v_delivered bigint := 0;
  v_bytes bigint := 0;
  v_expired int := 0;
  v_shelf text;
  v_from bigint;
  v_to bigint;
  v_limit bigint;
  v_rows tid[];
  v_obstacle text;
  m record;
BEGIN
  WHILE v_delivered < p_take + p_prefetch AND q.high + q.usual + q.low > 0 LOOP
    v_shelf := CASE WHEN q.high > 0 THEN '1' WHEN q.usual > 0 THEN '2' ELSE '3' END;
    v_from := CASE v_shelf WHEN '1' THEN q.high_from WHEN '2' THEN q.usual_from ELSE q.low_from END;
    v_to := ({{next_gap}}(q.gaps, v_from))[1];
    -- A scan for more messages than the shelf has would read all the dead rows after them.
    v_limit := LEAST(p_take + p_prefetch - v_delivered, CASE v_shelf WHEN '1' THEN q.high WHEN '2' THEN q.usual ELSE q.low END);
    v_rows := '{}';
    v_obstacle := NULL;

    FOR m IN
      SELECT r.ctid AS row_id, r.id, r.spot, octet_length(r.data) AS size, r.deliveries = 0 AND r.until = {{never}} AS can_wait,
             r.line <> '' AND r.deliveries = 0 AND {{time_of(r.place)}} >= v_unordered_from AS is_unordered,
             q.dead_queue <> '' AND (r.death <> '' OR (r.deliveries = 0 AND r.until <= q.now)) AS is_expired
        FROM {{messages}} AS r
       WHERE r.queue = q.name AND r.shelf = v_shelf AND r.spot >= v_from AND r.spot <= v_to
       ORDER BY r.spot LIMIT v_limit
    LOOP
      v_obstacle := CASE WHEN v_delivered >= p_take AND NOT m.can_wait THEN 'end'
                         WHEN m.is_unordered OR m.spot > q.outbox_place THEN 'limit'
                         WHEN m.is_expired THEN 'expired'
                         WHEN v_delivered > 0 AND v_bytes + m.size > p_max_bytes THEN 'limit' END;
      v_from := m.spot;
      EXIT WHEN v_obstacle IS NOT NULL;
      v_rows := array_append(v_rows, m.row_id);
      v_delivered := v_delivered + 1;
      v_bytes := v_bytes + m.size;
    END LOOP;

    IF cardinality(v_rows) > 0 THEN
      q.last := GREATEST(q.last, q.now - 1);
      UPDATE {{messages}} AS r
         SET shelf = 'f', spot = q.now + p_visibility, fence = q.last + t.n, deliveries = r.deliveries + 1
        FROM unnest(v_rows) WITH ORDINALITY AS t(row_id, n)
       WHERE r.ctid = t.row_id;
      q.last := q.last + cardinality(v_rows);
      q.scheduled := LEAST(q.scheduled, q.now + p_visibility);
      q := {{count}}(q, v_shelf, 'f', q.now + p_visibility, cardinality(v_rows));
    END IF;
    q := {{seek}}(q, v_shelf, v_from);

    IF v_obstacle = 'expired' AND v_expired < 200 THEN
      -- The next message of its key may precede the rest, so the next round reads again.
      q := {{dead_letter}}(q, m.id, 'expired');
      v_expired := v_expired + 1;
    ELSIF v_obstacle IS NOT NULL THEN
      q.is_cut_short := v_delivered < p_take;
      EXIT;
    END IF;
  END LOOP;

  q.handled := v_delivered;
  RETURN q;
END $$;
