-- Raises the lower bound of a shelf to its first message, so that later scans skip the dead rows before it. No message
-- lies below `p_from`. If a counted message is missing, rows were changed by hand, and the shelf is counted again.
CREATE PROCEDURE IF NOT EXISTS {{seek}}(p_queue VARCHAR(200) {{ascii}}, p_shelf CHAR(1) {{ascii}}, p_from BIGINT)
SQL SECURITY INVOKER
this: BEGIN
  DECLARE v_count, v_first, v_to, v_gap_end BIGINT;

  SELECT CASE p_shelf WHEN '1' THEN q.high WHEN '2' THEN q.usual WHEN '3' THEN q.low WHEN 'l' THEN q.later ELSE q.flying END
    INTO v_count FROM {{queues}} AS q WHERE q.name = p_queue;
  IF v_count = 0 THEN
    LEAVE this;
  END IF;

  WHILE v_first IS NULL AND p_from < {{never}} DO
    CALL {{next_gap}}(p_queue, p_shelf, p_from, v_to, v_gap_end);
    SELECT m.spot INTO v_first FROM {{messages}} AS m FORCE INDEX (shelves)
     WHERE m.queue = p_queue AND m.shelf = p_shelf AND m.spot >= p_from AND m.spot <= v_to
     ORDER BY m.spot LIMIT 1;
    SET p_from = v_gap_end;
  END WHILE;
  IF v_first IS NULL THEN
    UPDATE {{notes}} SET value = '' WHERE name = CONCAT(p_queue, ' g');
    SELECT COUNT(*), COALESCE(MIN(m.spot), {{never}}) INTO v_count, v_first FROM {{messages}} AS m FORCE INDEX (shelves)
     WHERE m.queue = p_queue AND m.shelf = p_shelf;
  END IF;

  CASE p_shelf
    WHEN '2' THEN UPDATE {{queues}} SET usual = v_count, usual_from = v_first WHERE name = p_queue;
    WHEN '1' THEN UPDATE {{queues}} SET high = v_count, high_from = v_first WHERE name = p_queue;
    WHEN '3' THEN UPDATE {{queues}} SET low = v_count, low_from = v_first WHERE name = p_queue;
    WHEN 'l' THEN UPDATE {{queues}} SET later = v_count, later_from = v_first WHERE name = p_queue;
    WHEN 'f' THEN UPDATE {{queues}} SET flying = v_count, flying_from = v_first WHERE name = p_queue;
  END CASE;
END;
