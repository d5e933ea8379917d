-- Makes the next message of an ordering key deliverable, after its head has left the queue.
CREATE OR REPLACE FUNCTION {{advance_key}}(q record, p_line text)
RETURNS record LANGUAGE plpgsql AS $$
DECLARE
  v_note tid;
  v_from bigint;
  v_lowest bigint;
  v_next_row tid;
  v_next_id text;
  v_next_place bigint;
  m record;
BEGIN
  SELECT n.row_id, n.mark INTO v_note, v_from FROM {{find_note}}(q.name || ' ' || p_line) AS n;
  v_from := COALESCE(v_from, -{{never}});

  -- The index sorts by priority first, so the earliest message is the first of one of the priorities.
  LOOP
    SELECT b.ctid AS row_id, b.id, b.spot INTO m FROM {{messages}} AS b
     WHERE b.queue = q.name AND b.shelf = p_line AND b.spot >= v_from
     ORDER BY b.spot LIMIT 1;
    EXIT WHEN NOT FOUND;
    v_lowest := COALESCE(v_lowest, m.spot);
    IF v_next_id IS NULL OR {{time_of(m.spot)}} < {{time_of(v_next_place)}} THEN
      v_next_row := m.row_id;
      v_next_id := m.id;
      v_next_place := m.spot;
    END IF;
    v_from := m.spot - {{time_of(m.spot)}} + {{priority_step}};
  END LOOP;

  IF v_next_id IS NULL THEN
    DELETE FROM {{notes}} WHERE ctid = v_note;
    RETURN q;
  END IF;
  UPDATE {{messages}} SET shelf = {{shelf_of(v_next_place)}}, heads = 1 WHERE ctid = v_next_row;
  UPDATE {{notes}} SET mark = v_lowest, value = v_next_id WHERE ctid = v_note;
  RETURN {{count}}(q, p_line, {{shelf_of(v_next_place)}}, v_next_place, 1);
END $$;
