-- Keeps a backlog in the outbox from delaying or being overtaken by other messages. Of those that are due, it admits up to
-- 100 in delivery order, and sets `p_outbox_place` to the place of the next, which no delivery may pass.
--
-- A message with a key or deduplication id depends on earlier ones, and is left to admit.sql. The outbox has no index by
-- place, so the middle of a very large backlog is not considered.
CREATE PROCEDURE IF NOT EXISTS {{admit_urgent}}(
  p_queue VARCHAR(200) {{ascii}}, p_now BIGINT, p_outbox_from BIGINT, INOUT p_outbox_place BIGINT
) SQL SECURITY INVOKER
BEGIN
  DECLARE v_batch MEDIUMTEXT {{ascii}} DEFAULT '';
  DECLARE v_count INT DEFAULT 0;
  DECLARE v_id, v_previous_id VARCHAR(64) {{ascii}} DEFAULT '';
  DECLARE v_place, v_is_dependent BIGINT;
  DECLARE urgent CURSOR FOR
    SELECT b.id, b.place, b.is_dependent
      FROM ((SELECT c.id, {{place_of(c)}} AS place, {{is_due(c, p_now)}} AS is_due, c.line <> '' OR c.once <> '' AS is_dependent
               FROM {{outbox}} AS c FORCE INDEX (arrivals) WHERE c.queue = p_queue AND c.pushed >= p_outbox_from
              ORDER BY c.pushed LIMIT {{outbox_oldest}})
            UNION ALL
            (SELECT c.id, {{place_of(c)}}, {{is_due(c, p_now)}}, c.line <> '' OR c.once <> ''
               FROM {{outbox}} AS c FORCE INDEX (arrivals) WHERE c.queue = p_queue AND c.pushed >= p_outbox_from
              ORDER BY c.pushed DESC LIMIT {{outbox_newest}})) AS b
     WHERE b.is_due
     ORDER BY b.place, b.id LIMIT 101;
  DECLARE CONTINUE HANDLER FOR NOT FOUND BEGIN END;

  OPEN urgent;
  messages: LOOP
    SET v_previous_id = v_id, v_id = NULL;
    FETCH urgent INTO v_id, v_place, v_is_dependent;
    IF v_id IS NULL THEN
      LEAVE messages;
    ELSEIF v_is_dependent OR v_count = 100 THEN
      SET p_outbox_place = v_place;
      LEAVE messages;
    END IF;
    SET v_count = v_count + 1;
    -- A message can be among both the oldest and the newest.
    IF v_id <> v_previous_id THEN
      SET v_batch = CONCAT(v_batch, ',"', v_id, '"');
    END IF;
  END LOOP;
  CLOSE urgent;
  CALL {{admit_batch}}(p_queue, p_now, v_batch);
END;
