-- Enqueues up to 100 delayed messages that are due, and takes back up to 100 whose visibility timeout has ended.
CREATE PROCEDURE IF NOT EXISTS {{reclaim}}(
  p_queue VARCHAR(200) {{ascii}}, p_dead_queue VARCHAR(200) {{ascii}}, p_max_dead BIGINT, p_keep_dead BIGINT, p_now BIGINT,
  p_max_deliveries BIGINT, INOUT p_dead_letters MEDIUMTEXT {{ascii}}, INOUT p_stuck BIGINT
) SQL SECURITY INVOKER
BEGIN
  DECLARE v_later_from, v_flying_from, v_place, v_is_exhausted BIGINT;
  DECLARE v_id VARCHAR(64) {{ascii}};
  DECLARE due CURSOR FOR
    SELECT m.id FROM {{messages}} AS m FORCE INDEX (shelves)
     WHERE m.queue = p_queue AND m.shelf = 'l' AND m.spot >= v_later_from AND m.spot <= p_now
     ORDER BY m.spot LIMIT 100;
  DECLARE overdue CURSOR FOR
    SELECT m.id, m.place, m.deliveries >= p_max_deliveries OR m.death <> '' FROM {{messages}} AS m FORCE INDEX (shelves)
     WHERE m.queue = p_queue AND m.shelf = 'f' AND m.spot >= v_flying_from AND m.spot <= p_now
     ORDER BY m.spot LIMIT 100;
  DECLARE CONTINUE HANDLER FOR NOT FOUND BEGIN END;

  SELECT IF(q.later > 0, q.later_from, NULL), IF(q.flying > 0, q.flying_from, NULL) INTO v_later_from, v_flying_from
    FROM {{queues}} AS q WHERE q.name = p_queue;

  IF v_later_from <= p_now THEN
    OPEN due;
    FETCH due INTO v_id;
    WHILE v_id IS NOT NULL DO
      CALL {{enqueue}}(p_queue, p_dead_queue, v_id, 'l');
      SET v_id = NULL;
      FETCH due INTO v_id;
    END WHILE;
    CLOSE due;
    CALL {{seek}}(p_queue, 'l', v_later_from);
  END IF;

  IF v_flying_from <= p_now THEN
    OPEN overdue;
    FETCH overdue INTO v_id, v_place, v_is_exhausted;
    WHILE v_id IS NOT NULL DO
      IF v_is_exhausted AND p_dead_queue <> '' THEN
        CALL {{dead_letter}}(p_queue, p_dead_queue, p_max_dead, p_keep_dead, p_now, v_id, 'timeout', p_dead_letters, p_stuck);
      ELSE
        UPDATE {{messages}} SET shelf = {{shelf_of(v_place)}}, spot = v_place, until = {{timed_out}} WHERE id = v_id;
        CALL {{count}}(p_queue, 'f', {{shelf_of(v_place)}}, v_place, 1);
      END IF;
      SET v_id = NULL;
      FETCH overdue INTO v_id, v_place, v_is_exhausted;
    END WHILE;
    CLOSE overdue;
    CALL {{seek}}(p_queue, 'f', v_flying_from);
  END IF;
END;
