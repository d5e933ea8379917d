-- Makes the next message of an ordering key deliverable, after its head has left the queue.
CREATE PROCEDURE IF NOT EXISTS {{advance_key}}(p_queue VARCHAR(200) {{ascii}}, p_line VARCHAR(32) {{ascii}})
SQL SECURITY INVOKER
BEGIN
  DECLARE v_note VARCHAR(300) {{ascii}} DEFAULT CONCAT(p_queue, ' ', p_line);
  DECLARE v_from BIGINT DEFAULT -{{never}};
  DECLARE v_id, v_next_id VARCHAR(64) {{ascii}};
  DECLARE v_place, v_next_place, v_lowest BIGINT;

  SELECT n.mark INTO v_from FROM {{notes}} AS n WHERE n.name = v_note;

  -- The index sorts by priority first, so the earliest message is the first of one of the priorities.
  priorities: LOOP
    SET v_id = NULL;
    SELECT m.id, m.spot INTO v_id, v_place FROM {{messages}} AS m FORCE INDEX (shelves)
     WHERE m.queue = p_queue AND m.shelf = p_line AND m.spot >= v_from
     ORDER BY m.spot LIMIT 1;
    IF v_id IS NULL THEN
      LEAVE priorities;
    END IF;
    SET v_lowest = COALESCE(v_lowest, v_place);
    IF v_next_id IS NULL OR {{time_of(v_place)}} < {{time_of(v_next_place)}} THEN
      SET v_next_id = v_id, v_next_place = v_place;
    END IF;
    SET v_from = v_place - {{time_of(v_place)}} + {{priority_step}};
  END LOOP;

  IF v_next_id IS NULL THEN
    DELETE FROM {{notes}} WHERE name = v_note;
  ELSE
    UPDATE {{messages}} SET shelf = {{shelf_of(v_next_place)}}, heads = 1 WHERE id = v_next_id;
    UPDATE {{notes}} SET mark = v_lowest, value = v_next_id WHERE name = v_note;
    CALL {{count}}(p_queue, p_line, {{shelf_of(v_next_place)}}, v_next_place, 1);
  END IF;
END;
