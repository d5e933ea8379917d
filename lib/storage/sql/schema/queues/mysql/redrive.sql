-- Moves up to `p_limit` dead letters, or the one named `p_id`, to the end of their queue. `p_moved` is -1 if there is no
-- room for `p_id`.
CREATE PROCEDURE IF NOT EXISTS {{redrive}}(
  p_queue VARCHAR(200) {{ascii}}, p_dead_queue VARCHAR(200) {{ascii}}, p_now BIGINT,
  p_limit BIGINT, p_id VARCHAR(64) {{ascii}}, p_max_length BIGINT, p_direction BIGINT,
  INOUT p_last BIGINT, INOUT p_moved BIGINT
) SQL SECURITY INVOKER
BEGIN
  DECLARE v_dead_last, v_room, v_from BIGINT;
  DECLARE v_id VARCHAR(64) {{ascii}};

  CALL {{lock}}(p_dead_queue, v_dead_last);
  SELECT p_max_length - {{length_of(q)}} INTO v_room FROM {{queues}} AS q WHERE q.name = p_queue;
  SELECT d.usual_from INTO v_from FROM {{queues}} AS d WHERE d.name = p_dead_queue;

  letters: WHILE p_moved < p_limit DO
    SET v_id = NULL;
    IF p_id = '' THEN
      SELECT m.id, m.spot INTO v_id, v_from FROM {{messages}} AS m FORCE INDEX (shelves)
       WHERE m.queue = p_dead_queue AND m.shelf = '2' AND m.spot >= v_from ORDER BY m.spot LIMIT 1;
    ELSE
      SELECT m.id INTO v_id FROM {{messages}} AS m FORCE INDEX (PRIMARY)
       WHERE m.id = p_id AND m.queue = p_dead_queue AND m.shelf = '2';
    END IF;
    IF v_id IS NULL OR p_moved >= v_room THEN
      LEAVE letters;
    END IF;

    -- With a new token that no consumer from before its death can settle.
    SET p_last = GREATEST(p_last + 1, p_now);
    UPDATE {{messages}}
       SET queue = p_queue, place = p_direction * p_last, fence = p_last, deliveries = 0, until = {{never}}, death = ''
     WHERE id = v_id;
    CALL {{enqueue}}(p_queue, p_dead_queue, v_id, '');
    SET p_moved = p_moved + 1;
  END WHILE;

  CALL {{count}}(p_dead_queue, '2', '', 0, p_moved);
  CALL {{seek}}(p_dead_queue, '2', v_from);
  IF v_id = p_id AND p_moved = 0 THEN
    SET p_moved = -1;
  END IF;
END;
