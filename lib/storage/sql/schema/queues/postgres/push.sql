-- Entry routine: adds messages in one INSERT. Each is an array:
--
--   0 the number of its batch, which is added or refused as a whole     6 its priority: -1, 0 or 1
--   1 the size of that batch                                            7 its delay
--   2 how many of that batch have a deduplication id                    8 its TTL, or -1
--   3 its id                                                            9 the hash of its deduplication id, or ''
--   4 the hash of its ordering key, or ''                              10 the TTL of that id
--   5 that key                                                         11 its payload
--
-- Returns 'late' if the sender has made a later request. Otherwise the first row lists the index and the original's id of
-- each duplicate, and the first index and 'full' for each refused batch. The second row lists the consumers to notify.
CREATE OR REPLACE FUNCTION {{push}}(
  p_queue text, p_dead_queue text, p_sender text, p_request bigint,
  p_max_length bigint,
  -- 1 for FIFO, -1 for LIFO
  p_direction bigint,
  p_count bigint, p_messages jsonb
) RETURNS SETOF text LANGUAGE plpgsql
{{planner_settings}}
AS $$
DECLARE
  v_sender_note text := p_queue || ' s' || p_sender;
  v_previous record;
  v_result text := '';
  v_length bigint;
  v_may_overflow boolean;
  v_batch int := -1;
  v_is_full boolean := false;
  v_new bigint;
  v_original text;
  v_is_dropped boolean[] := array_fill(false, ARRAY[p_count::int]);
  v_is_head boolean[] := v_is_dropped;
  q record;
  m record;
BEGIN
  -- The startup check.
  IF p_queue = '' THEN
    RETURN NEXT '';
    RETURN;
  END IF;

  q := {{lock}}(p_queue, p_dead_queue);
  SELECT n.mark AS request, n.value AS response, n.until INTO v_previous
    FROM {{find_note}}(v_sender_note) AS n WHERE n.until > q.now;
  IF v_previous.request > p_request THEN
    RETURN NEXT 'late';
    RETURN;
  ELSIF v_previous.request = p_request THEN
    RETURN QUERY SELECT unnest(string_to_array(v_previous.response, ';'));
    RETURN;
  END IF;

  q := {{admit}}(q, 0);
  q.last := GREATEST(q.last, q.now - 1);
  v_length := {{length_of(q)}} + {{count_outbox}}(q, p_max_length);
  v_may_overflow := v_length + p_count > p_max_length;

  -- The messages whose outcome depends on those before them.
  FOR m IN
    SELECT t.n::int, (t.e->0)::int AS batch, (t.e->1)::int AS batch_size, (t.e->2)::int AS batch_deduplicated,
           t.e->>3 AS id, t.e->>4 AS line, (t.e->6)::bigint AS priority, (t.e->7)::bigint AS delay,
           t.e->>9 AS once, (t.e->10)::bigint AS once_ttl
      FROM jsonb_array_elements(p_messages) WITH ORDINALITY AS t(e, n)
     WHERE v_may_overflow OR t.e->>4 <> '' OR t.e->>9 <> ''
  LOOP
    IF v_may_overflow AND m.batch <> v_batch THEN
      v_batch := m.batch;
      v_new := m.batch_size;
      IF v_length + v_new > p_max_length AND m.batch_deduplicated > 0 THEN
        SELECT m.batch_size - count(*) INTO v_new
          FROM generate_series(m.n - 1, m.n + m.batch_size - 2) AS i, {{find_note}}(p_queue || ' ' || (p_messages->i->>9)) AS n
         WHERE n.until > q.now;
      END IF;
      v_is_full := v_new > 0 AND v_length + v_new > p_max_length;
      IF v_is_full THEN
        v_result := v_result || (m.n - 1) || ' full ';
      END IF;
    END IF;
    v_is_dropped[m.n] := v_is_full;
    CONTINUE WHEN v_is_full;

    IF m.once <> '' THEN
      SELECT n.value INTO v_original FROM {{find_note}}(p_queue || ' ' || m.once) AS n WHERE n.until > q.now;
      IF FOUND THEN
        v_result := v_result || (m.n - 1) || ' ' || v_original || ' ';
        v_is_dropped[m.n] := true;
        CONTINUE;
      END IF;
      PERFORM {{put_note}}(p_queue || ' ' || m.once, q.now, m.id, q.now + m.once_ttl);
    END IF;

    v_length := v_length + 1;
    IF m.line <> '' AND m.delay = 0 AND p_dead_queue <> '' THEN
      v_is_head[m.n] := {{join_key}}(p_queue, m.line, m.id, m.priority * {{priority_step}} + p_direction * (q.last + m.n));
    END IF;
  END LOOP;

  FOR m IN
    WITH given AS (
      SELECT t.n, t.e->>3 AS id, t.e->>4 AS line, t.e->>5 AS turn, (t.e->6)::bigint AS priority,
             (t.e->7)::bigint AS delay, (t.e->8)::bigint AS ttl, t.e->>11 AS data
        FROM jsonb_array_elements(p_messages) WITH ORDINALITY AS t(e, n)
       WHERE NOT v_is_dropped[t.n]
      -- Keeps the planner from extracting a field again for each use.
      OFFSET 0
    ), added AS (
      INSERT INTO {{messages}} (id, queue, shelf, spot, place, until, fence, deliveries, heads, line, turn, death, data)
      SELECT g.id, p_queue,
             CASE WHEN g.delay > 0 THEN 'l'
                  WHEN g.line <> '' AND p_dead_queue <> '' AND NOT v_is_head[g.n] THEN g.line
                  ELSE (g.priority + 2)::text END,
             -- Equal due times would be enqueued in the order of their ids.
             CASE WHEN g.delay > 0 THEN q.now + g.delay + g.n - 1 ELSE p.place END,
             p.place, CASE WHEN g.ttl < 0 THEN {{never}} ELSE q.now + g.ttl END,
             0, 0, v_is_head[g.n]::int, g.line, g.turn, '', g.data
        FROM given AS g,
             LATERAL (SELECT g.priority * {{priority_step}} + p_direction * (q.last + g.n + g.delay) AS place) AS p
      RETURNING shelf, spot
    )
    SELECT a.shelf, min(a.spot) AS spot, max(a.spot) AS last_spot, count(*) AS size FROM added AS a GROUP BY a.shelf
  LOOP
    q := {{split_gaps}}(q, m.shelf, m.spot, CASE WHEN p_direction < 0 THEN m.last_spot END);
    q := {{count}}(q, '', m.shelf, m.spot, m.size);
    IF m.shelf = 'l' THEN
      q.scheduled := LEAST(q.scheduled, m.spot);
    END IF;
  END LOOP;
  q.last := q.last + p_count;

  IF q.high + q.usual + q.low > 0 THEN
    q := {{wake}}(q, 0);
  END IF;
  IF q.scheduled < {{never}} THEN
    q := {{wake}}(q, q.scheduled);
  END IF;
  PERFORM {{save}}(q);
  PERFORM {{put_note}}(v_sender_note, p_request, v_result || ';' || q.wakeups, {{request_expiry(v_previous.until, q.now)}});
  RETURN NEXT v_result;
  RETURN NEXT q.wakeups;
END $$;
