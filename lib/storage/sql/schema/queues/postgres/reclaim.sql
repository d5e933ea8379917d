-- Enqueues up to 100 delayed messages that are due, and takes back up to 100 whose visibility timeout has ended.
CREATE OR REPLACE FUNCTION {{reclaim}}(q record)
RETURNS record LANGUAGE plpgsql AS $$
DECLARE
  m record;
BEGIN
  IF q.later > 0 AND q.later_from <= q.now THEN
    FOR m IN
      SELECT d.id FROM {{messages}} AS d
       WHERE d.queue = q.name AND d.shelf = 'l' AND d.spot >= q.later_from AND d.spot <= q.now
       ORDER BY d.spot LIMIT 100
    LOOP
      q := {{enqueue}}(q, m.id);
    END LOOP;
    q := {{seek}}(q, 'l', q.later_from);
  END IF;

  IF q.flying > 0 AND q.flying_from <= q.now THEN
    FOR m IN
      SELECT f.ctid AS row_id, f.id, f.place, f.deliveries, f.death FROM {{messages}} AS f
       WHERE f.queue = q.name AND f.shelf = 'f' AND f.spot >= q.flying_from AND f.spot <= q.now
       ORDER BY f.spot LIMIT 100
    LOOP
      IF q.dead_queue <> '' AND (m.deliveries >= q.max_deliveries OR m.death <> '') THEN
        q := {{dead_letter}}(q, m.id, 'timeout');
      ELSE
        UPDATE {{messages}} SET shelf = {{shelf_of(m.place)}}, spot = m.place, until = {{timed_out}} WHERE ctid = m.row_id;
        q := {{count}}(q, 'f', {{shelf_of(m.place)}}, m.place, 1);
      END IF;
    END LOOP;
    q := {{seek}}(q, 'f', q.flying_from);
  END IF;
  RETURN q;
END $$;
