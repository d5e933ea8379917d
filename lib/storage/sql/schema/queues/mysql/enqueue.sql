-- Makes a stored message deliverable, or blocks it behind the head of its key. It counts as pushed when it was due, so it
-- replaces a head that was pushed later and has not been delivered. `p_from` is the shelf that counts it so far, or ''.
CREATE PROCEDURE IF NOT EXISTS {{enqueue}}(
  p_queue VARCHAR(200) {{ascii}}, p_dead_queue VARCHAR(200) {{ascii}}, p_id VARCHAR(64) {{ascii}}, p_from VARCHAR(32) {{ascii}}
) SQL SECURITY INVOKER
BEGIN
  DECLARE v_line, v_shelf, v_head_shelf VARCHAR(32) {{ascii}};
  DECLARE v_note VARCHAR(300) {{ascii}};
  DECLARE v_head_id VARCHAR(64) {{ascii}};
  DECLARE v_place, v_head_place BIGINT;
  DECLARE v_is_head TINYINT;

  SELECT m.line, m.place, m.heads INTO v_line, v_place, v_is_head FROM {{messages}} AS m WHERE m.id = p_id;
  SET v_shelf = {{shelf_of(v_place)}};

  -- A dead-letter queue ignores ordering keys.
  IF v_line <> '' AND NOT v_is_head AND p_dead_queue <> '' THEN
    CALL {{join_key}}(p_queue, v_line, p_id, v_place, v_is_head);
    IF NOT v_is_head THEN
      SET v_note = CONCAT(p_queue, ' ', v_line);
      SELECT n.value INTO v_head_id FROM {{notes}} AS n WHERE n.name = v_note;
      SELECT h.shelf, h.place INTO v_head_shelf, v_head_place FROM {{messages}} AS h FORCE INDEX (PRIMARY)
       WHERE h.id = v_head_id AND h.queue = p_queue AND h.heads = 1 AND h.deliveries = 0;
      IF v_head_shelf IN ('1', '2', '3') AND {{time_of(v_head_place)}} > {{time_of(v_place)}} THEN
        UPDATE {{messages}} SET shelf = v_line, heads = 0 WHERE id = v_head_id;
        UPDATE {{notes}} SET mark = LEAST(mark, v_head_place), value = p_id WHERE name = v_note;
        CALL {{count}}(p_queue, v_head_shelf, v_line, v_head_place, 1);
        SET v_is_head = TRUE;
      ELSE
        SET v_shelf = v_line;
      END IF;
    END IF;
  END IF;

  UPDATE {{messages}} SET shelf = v_shelf, spot = v_place, heads = v_is_head WHERE id = p_id;
  IF p_from = '' THEN
    CALL {{split_gaps}}(p_queue, v_shelf, v_place, v_place);
  END IF;
  CALL {{count}}(p_queue, p_from, v_shelf, v_place, 1);
END;
