-- Ends or renews deliveries, and sets `p_applied` to a 1 or 0 for each. A settlement is an array:
--
--   0 action: ack, nack, return, bury, or keep (renew)    3 the delay of a nack, or the new visibility timeout
--   1 the message's id                                    4 the cause, if the message is dead-lettered
--   2 the fencing token of the delivery                   5 1 if an earlier settlement names the same message
CREATE PROCEDURE IF NOT EXISTS {{settle}}(
  p_queue VARCHAR(200) {{ascii}}, p_dead_queue VARCHAR(200) {{ascii}}, p_max_dead BIGINT, p_keep_dead BIGINT, p_now BIGINT,
  p_max_deliveries BIGINT, p_count BIGINT, p_settlements JSON,
  INOUT p_last BIGINT, OUT p_applied MEDIUMTEXT {{ascii}}, INOUT p_dead_letters MEDIUMTEXT {{ascii}}, INOUT p_stuck BIGINT
) SQL SECURITY INVOKER
BEGIN
  -- Renewals have requests of their own.
  DECLARE v_renews TINYINT DEFAULT JSON_UNQUOTE(JSON_EXTRACT(p_settlements, '$[0][0]')) = 'keep';
  DECLARE v_nth, v_is_acknowledged, v_given_fence, v_delay BIGINT;
  DECLARE v_action VARCHAR(8) {{ascii}};
  DECLARE v_id VARCHAR(64) {{ascii}};
  DECLARE v_cause VARCHAR(2000) {{ascii}};
  DECLARE v_shelf, v_to, v_line VARCHAR(32) {{ascii}};
  DECLARE v_place, v_spot, v_until, v_fence, v_deliveries, v_is_head BIGINT;
  -- The settlements that need more than the UPDATE or DELETE below, which have the same joins.
  DECLARE remaining CURSOR FOR
    SELECT s.n, s.action, s.id, s.fence, s.delay, s.cause, m.id IS NOT NULL, m.line
      FROM JSON_TABLE(p_settlements, '$[*]' COLUMNS (
             n FOR ORDINALITY, action VARCHAR(8) PATH '$[0]', id VARCHAR(64) {{ascii}} PATH '$[1]',
             fence BIGINT PATH '$[2]', delay BIGINT PATH '$[3]', cause VARCHAR(2000) {{ascii}} PATH '$[4]',
             repeats INT PATH '$[5]')) AS s
      LEFT JOIN {{messages}} AS m FORCE INDEX (PRIMARY)
        ON m.id = s.id AND m.queue = p_queue AND m.shelf = 'f'
       AND IF(v_renews, s.action = 'keep' AND m.fence = s.fence, s.action = 'ack' AND s.repeats = 0 AND m.fence <= s.fence)
     WHERE m.id IS NULL OR (m.heads = 1 AND NOT v_renews)
     ORDER BY s.n;
  DECLARE CONTINUE HANDLER FOR NOT FOUND BEGIN END;

  SET p_applied = REPEAT('1', p_count);
  OPEN remaining;

  -- Renewals or acknowledgements of messages in flight, all at once.
  IF v_renews THEN
    UPDATE JSON_TABLE(p_settlements, '$[*]' COLUMNS (
             action VARCHAR(8) PATH '$[0]', id VARCHAR(64) {{ascii}} PATH '$[1]',
             fence BIGINT PATH '$[2]', delay BIGINT PATH '$[3]')) AS s
      STRAIGHT_JOIN {{messages}} AS m FORCE INDEX (PRIMARY) ON m.id = s.id
       SET m.spot = p_now + s.delay
     WHERE s.action = 'keep' AND m.queue = p_queue AND m.shelf = 'f' AND m.fence = s.fence;
    SELECT p_now + MIN(s.delay) INTO v_spot FROM JSON_TABLE(p_settlements, '$[*]' COLUMNS (delay BIGINT PATH '$[3]')) AS s;
    UPDATE {{queues}} SET flying_from = LEAST(flying_from, v_spot) WHERE name = p_queue AND flying > 0;
  ELSE
    DELETE m FROM JSON_TABLE(p_settlements, '$[*]' COLUMNS (
                    action VARCHAR(8) PATH '$[0]', id VARCHAR(64) {{ascii}} PATH '$[1]',
                    fence BIGINT PATH '$[2]', repeats INT PATH '$[5]')) AS s
      STRAIGHT_JOIN {{messages}} AS m FORCE INDEX (PRIMARY) ON m.id = s.id
     WHERE s.action = 'ack' AND s.repeats = 0 AND m.queue = p_queue AND m.shelf = 'f' AND m.fence <= s.fence;
    CALL {{count}}(p_queue, 'f', '', 0, ROW_COUNT());
  END IF;

  settlements: LOOP
    SET v_nth = NULL, v_shelf = NULL;
    FETCH remaining INTO v_nth, v_action, v_id, v_given_fence, v_delay, v_cause, v_is_acknowledged, v_line;
    IF v_nth IS NULL THEN
      LEAVE settlements;
    ELSEIF v_is_acknowledged THEN
      CALL {{advance_key}}(p_queue, v_line);
      ITERATE settlements;
    END IF;

    -- A higher token belongs to a later delivery. A lower one is left by a failover that lost this delivery.
    SELECT m.shelf, m.line, m.place, m.until, m.fence, m.deliveries, m.heads
      INTO v_shelf, v_line, v_place, v_until, v_fence, v_deliveries, v_is_head
      FROM {{messages}} AS m FORCE INDEX (PRIMARY) WHERE m.id = v_id AND m.queue = p_queue AND m.fence <= v_given_fence;

    IF v_shelf IS NULL OR (v_action = 'keep' AND (v_fence < v_given_fence OR v_shelf NOT IN ('f', '1', '2', '3'))) THEN
      SET p_applied = INSERT(p_applied, v_nth, 1, '0');
    ELSEIF v_action = 'ack' THEN
      DELETE FROM {{messages}} WHERE id = v_id;
      CALL {{count}}(p_queue, v_shelf, '', 0, 1);
      IF v_is_head THEN
        CALL {{advance_key}}(p_queue, v_line);
      END IF;
    ELSEIF p_dead_queue <> '' AND (v_action = 'bury' OR (v_action = 'nack' AND v_deliveries >= p_max_deliveries)) THEN
      CALL {{dead_letter}}(p_queue, p_dead_queue, p_max_dead, p_keep_dead, p_now, v_id, v_cause, p_dead_letters, p_stuck);
    ELSE
      IF v_action <> 'keep' THEN
        -- A new token, so that no further settlement of this delivery applies.
        SET p_last = GREATEST(p_last + 1, p_now);
        SET v_fence = p_last;
        IF v_action = 'return' THEN SET v_deliveries = GREATEST(v_deliveries - 1, 0); ELSE SET v_until = {{never}}; END IF;
      END IF;
      IF v_action = 'keep' OR (v_action = 'nack' AND v_delay > 0) THEN
        SET v_to = IF(v_action = 'keep', 'f', 'l'), v_spot = p_now + v_delay;
      ELSE
        SET v_to = {{shelf_of(v_place)}}, v_spot = v_place;
      END IF;
      UPDATE {{messages}} SET shelf = v_to, spot = v_spot, fence = v_fence, deliveries = v_deliveries, until = v_until
       WHERE id = v_id;
      CALL {{count}}(p_queue, v_shelf, v_to, v_spot, 1);
    END IF;
  END LOOP;
  CLOSE remaining;
END;
