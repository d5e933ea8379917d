-- Makes a delayed message deliverable, or blocks it behind the head of its key. It counts as pushed when it was due, so
-- it replaces a head that was pushed later and has not been delivered.
CREATE OR REPLACE FUNCTION {{enqueue}}(q record, p_id text)
RETURNS record LANGUAGE plpgsql AS $$
DECLARE
  m record;
  v_head record;
  v_shelf text;
BEGIN
  SELECT * INTO m FROM {{find_message}}(p_id);
  v_shelf := {{shelf_of(m.place)}};

  IF m.line <> '' AND m.heads = 0 AND q.dead_queue <> '' THEN
    IF {{join_key}}(q.name, m.line, m.id, m.place) THEN
      m.heads := 1;
    ELSE
      SELECT h.*, n.row_id AS note INTO v_head
        FROM {{find_note}}(q.name || ' ' || m.line) AS n, {{find_message}}(n.value) AS h;
      IF v_head.queue = q.name AND v_head.heads = 1 AND v_head.deliveries = 0 AND v_head.shelf IN ('1', '2', '3')
         AND {{time_of(v_head.place)}} > {{time_of(m.place)}} THEN
        UPDATE {{messages}} SET shelf = m.line, heads = 0 WHERE ctid = v_head.row_id;
        UPDATE {{notes}} SET mark = LEAST(mark, v_head.place), value = m.id WHERE ctid = v_head.note;
        q := {{count}}(q, v_head.shelf, m.line, v_head.place, 1);
        m.heads := 1;
      ELSE
        v_shelf := m.line;
      END IF;
    END IF;
  END IF;

  UPDATE {{messages}} SET shelf = v_shelf, spot = m.place, heads = m.heads WHERE ctid = m.row_id;
  RETURN {{count}}(q, m.shelf, v_shelf, m.place, 1);
END $$;
