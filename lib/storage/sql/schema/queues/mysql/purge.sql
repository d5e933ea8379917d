-- Deletes up to `p_limit` messages that are not in flight, or the dead letter `p_id`.
CREATE PROCEDURE IF NOT EXISTS {{purge}}(
  p_queue VARCHAR(200) {{ascii}}, p_limit BIGINT, p_id VARCHAR(64) {{ascii}}, INOUT p_deleted BIGINT
) SQL SECURITY INVOKER
this: BEGIN
  DECLARE v_shelf, v_line VARCHAR(32) {{ascii}};
  DECLARE v_id VARCHAR(64) {{ascii}};
  DECLARE v_from, v_behind, v_is_head, v_rest, v_count BIGINT;

  IF p_id <> '' THEN
    DELETE FROM {{messages}} WHERE id = p_id AND queue = p_queue AND shelf = '2';
    SET p_deleted = ROW_COUNT();
    CALL {{count}}(p_queue, '2', '', 0, p_deleted);
    LEAVE this;
  END IF;

  WHILE p_deleted < p_limit DO
    SELECT CASE WHEN q.high > 0 THEN '1' WHEN q.usual > 0 THEN '2' WHEN q.low > 0 THEN '3' WHEN q.later > 0 THEN 'l' END,
           CASE WHEN q.high > 0 THEN q.high_from WHEN q.usual > 0 THEN q.usual_from WHEN q.low > 0 THEN q.low_from ELSE q.later_from END,
           q.behind
      INTO v_shelf, v_from, v_behind FROM {{queues}} AS q WHERE q.name = p_queue;
    SET v_id = NULL, v_is_head = FALSE;

    IF v_shelf IS NOT NULL THEN
      SELECT m.id, m.line, m.heads INTO v_id, v_line, v_is_head FROM {{messages}} AS m FORCE INDEX (shelves)
       WHERE m.queue = p_queue AND m.shelf = v_shelf AND m.spot >= v_from ORDER BY m.spot LIMIT 1;
      DELETE FROM {{messages}} WHERE id = v_id;
      CALL {{count}}(p_queue, v_shelf, '', 0, v_id IS NOT NULL);
      CALL {{seek}}(p_queue, v_shelf, v_from);
      IF v_is_head THEN
        CALL {{advance_key}}(p_queue, v_line);
      END IF;
    ELSEIF v_behind > 0 THEN
      -- The messages that are still blocked wait behind one in flight.
      SET v_rest = p_limit - p_deleted;
      DELETE m FROM (SELECT b.id FROM {{messages}} AS b FORCE INDEX (shelves)
                      WHERE b.queue = p_queue AND b.shelf > 'k' AND b.shelf < 'l' ORDER BY b.shelf, b.spot LIMIT v_rest) AS blocked
        STRAIGHT_JOIN {{messages}} AS m FORCE INDEX (PRIMARY) ON m.id = blocked.id;
      SET v_count = ROW_COUNT(), p_deleted = p_deleted + v_count;
      UPDATE {{queues}} SET behind = IF(v_count < v_rest, 0, behind - v_count) WHERE name = p_queue;
      LEAVE this;
    ELSE
      LEAVE this;
    END IF;
    SET p_deleted = p_deleted + (v_id IS NOT NULL);
  END WHILE;
END;
