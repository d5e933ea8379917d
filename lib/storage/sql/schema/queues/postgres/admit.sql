-- Moves the oldest committed messages from the outbox into their queue: up to 1,000 or 4 MB, of which 200 may have a key or
-- deduplication id. They come from one snapshot, so none is admitted before one that committed earlier.
--
-- Delayed messages that are due by `p_due_by` are enqueued at once. It is 0 unless the request receives, as in reclaim.sql.
CREATE OR REPLACE FUNCTION {{admit}}(q record, p_due_by bigint)
RETURNS record LANGUAGE plpgsql AS $$
DECLARE
  v_batch tid[] := '{}';
  -- The duplicates, and the messages that were enqueued one by one.
  v_handled tid[] := '{}';
  v_count int := 0;
  v_dependent int := 0;
  v_bytes bigint := 0;
  v_first_pushed bigint;
  o record;
BEGIN
  FOR o IN
    SELECT b.ctid AS row_id, b.*, {{place_of(b)}} AS place
      FROM {{outbox}} AS b WHERE b.queue = q.name ORDER BY b.pushed LIMIT 1001
  LOOP
    IF v_count = 1000 OR v_dependent = 200 OR v_bytes >= 4000000 THEN
      q.outbox_from := o.pushed;
      EXIT;
    END IF;
    v_count := v_count + 1;
    v_dependent := v_dependent + (o.line <> '' OR o.once <> '')::int;
    v_bytes := v_bytes + octet_length(o.data);

    v_first_pushed := NULL;
    IF o.once <> '' THEN
      SELECT n.mark INTO v_first_pushed FROM {{find_note}}(q.name || ' ' || o.once) AS n WHERE n.until > o.pushed;
      IF NOT FOUND THEN
        PERFORM {{put_note}}(q.name || ' ' || o.once, o.pushed, o.id, o.pushed + o.once_ttl);
      END IF;
    END IF;

    -- It is a duplicate only if the two deduplication windows overlap.
    IF v_first_pushed < o.pushed + o.once_ttl THEN
      v_handled := v_handled || o.row_id;
    ELSIF o.line <> '' AND {{is_due(o, p_due_by)}} THEN
      -- It enters as a delayed message that is due, because its key may have later messages already.
      INSERT INTO {{messages}} (id, queue, shelf, spot, place, until, fence, deliveries, heads, line, turn, death, data)
      VALUES (o.id, q.name, 'l', o.pushed + o.delay, o.place, CASE WHEN o.ttl < 0 THEN {{never}} ELSE o.pushed + o.ttl END,
              0, 0, 0, o.line, o.turn, '', o.data);
      q := {{enqueue}}({{count}}(q, '', 'l', {{never}}, 1), o.id);
      v_handled := v_handled || o.row_id;
    ELSE
      v_batch := v_batch || o.row_id;
    END IF;
  END LOOP;

  IF v_count > 0 THEN
    DELETE FROM {{outbox}} WHERE ctid = ANY (v_handled);
    q := {{admit_batch}}(q, p_due_by, v_batch);
    PERFORM {{expect_commits}}(q);
  END IF;
  RETURN q;
END $$;
