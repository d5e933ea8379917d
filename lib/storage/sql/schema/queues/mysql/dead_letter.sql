-- Moves a message to the dead-letter queue, whose row is always locked after that of the source queue. If there is no
-- room, the message stays hidden in its queue, keeps its cause, and is tried again after 10 seconds. One that still waits
-- for its turn in its key keeps its position instead, until deliver.sql reaches it.
CREATE PROCEDURE IF NOT EXISTS {{dead_letter}}(
  p_queue VARCHAR(200) {{ascii}}, p_dead_queue VARCHAR(200) {{ascii}}, p_max_dead BIGINT, p_keep_dead BIGINT, p_now BIGINT,
  p_id VARCHAR(64) {{ascii}}, p_cause VARCHAR(2000) {{ascii}},
  INOUT p_dead_letters MEDIUMTEXT {{ascii}}, INOUT p_stuck BIGINT
) SQL SECURITY INVOKER
BEGIN
  DECLARE v_last, v_length, v_is_head BIGINT;
  DECLARE v_shelf, v_line VARCHAR(32) {{ascii}};
  -- `,deliveries,cause`
  DECLARE v_failure VARCHAR(2000) {{ascii}};

  CALL {{lock}}(p_dead_queue, v_last);
  IF p_dead_letters = '' AND p_stuck = 0 THEN
    CALL {{expire}}(p_dead_queue, p_keep_dead, p_now);
  END IF;
  SELECT {{length_of(d)}} INTO v_length FROM {{queues}} AS d WHERE d.name = p_dead_queue;
  SELECT m.shelf, m.line, m.heads, IF(m.death = '', CONCAT(',', m.deliveries, ',', p_cause), SUBSTRING(m.death, POSITION(',' IN m.death)))
    INTO v_shelf, v_line, v_is_head, v_failure FROM {{messages}} AS m WHERE m.id = p_id;

  IF v_length >= p_max_dead THEN
    IF v_line = '' OR v_is_head THEN
      UPDATE {{messages}} SET shelf = 'f', spot = p_now + 10000000, death = CONCAT(p_now, v_failure) WHERE id = p_id;
      CALL {{count}}(p_queue, v_shelf, 'f', p_now + 10000000, 1);
    ELSE
      UPDATE {{messages}} SET death = CONCAT(p_now, v_failure) WHERE id = p_id;
    END IF;
    SET p_stuck = p_stuck + 1;
  ELSE
    SET v_last = GREATEST(v_last + 1, p_now);
    UPDATE {{queues}} SET last = v_last WHERE name = p_dead_queue;
    UPDATE {{messages}}
       SET queue = p_dead_queue, shelf = '2', spot = v_last, place = v_last, until = {{never}}, fence = v_last,
           deliveries = 0, heads = 0, death = CONCAT(p_now, v_failure)
     WHERE id = p_id;
    CALL {{split_gaps}}(p_dead_queue, '2', v_last, NULL);
    CALL {{count}}(p_dead_queue, '', '2', v_last, 1);
    CALL {{count}}(p_queue, v_shelf, '', 0, 1);
    IF v_is_head THEN
      CALL {{advance_key}}(p_queue, v_line);
    END IF;
    SET p_dead_letters = CONCAT(p_dead_letters, p_id, v_failure, ';');
  END IF;
END;
