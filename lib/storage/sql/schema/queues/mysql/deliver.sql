-- Puts up to `p_take` messages in flight, then up to `p_prefetch` more that have no TTL and were never delivered. They
-- get consecutive fencing tokens.
--
-- Each round reads the front of the best shelf, up to a gap or the first message that cannot be delivered, and updates
-- those rows in one statement.
CREATE PROCEDURE IF NOT EXISTS {{deliver}}(
  p_queue VARCHAR(200) {{ascii}}, p_dead_queue VARCHAR(200) {{ascii}}, p_max_dead BIGINT, p_keep_dead BIGINT, p_now BIGINT,
  p_take BIGINT, p_prefetch BIGINT, p_max_bytes BIGINT, p_visibility BIGINT, p_outbox_from BIGINT, p_outbox_place BIGINT,
  INOUT p_last BIGINT, INOUT p_delivered BIGINT, INOUT p_is_cut_short TINYINT,
  INOUT p_dead_letters MEDIUMTEXT {{ascii}}, INOUT p_stuck BIGINT
) SQL SECURITY INVOKER
BEGIN
  DECLARE v_bytes, v_expired BIGINT DEFAULT 0;
  DECLARE v_shelf CHAR(1) {{ascii}};
  DECLARE v_from, v_to, v_gap_end, v_available, v_limit, v_count BIGINT;
  -- From this push time on, a message may have a predecessor of its key that is yet to be admitted or enqueued.
  DECLARE v_unordered_from BIGINT;
  DECLARE v_ids MEDIUMTEXT {{ascii}};
  DECLARE v_obstacle VARCHAR(8) {{ascii}};
  DECLARE v_id VARCHAR(64) {{ascii}};
  DECLARE v_size, v_can_wait, v_is_unordered, v_is_expired BIGINT;
  DECLARE front CURSOR FOR
    SELECT m.id, m.spot, OCTET_LENGTH(m.data), m.deliveries = 0 AND m.until = {{never}},
           m.line <> '' AND m.deliveries = 0 AND {{time_of(m.place)}} >= v_unordered_from,
           p_dead_queue <> '' AND (m.death <> '' OR (m.deliveries = 0 AND m.until <= p_now))
      FROM {{messages}} AS m FORCE INDEX (shelves)
     WHERE m.queue = p_queue AND m.shelf = v_shelf AND m.spot >= v_from AND m.spot <= v_to
     ORDER BY m.spot LIMIT v_limit;
  DECLARE CONTINUE HANDLER FOR NOT FOUND BEGIN END;

  rounds: WHILE p_delivered < p_take + p_prefetch DO
    SELECT CASE WHEN q.paused = 1 THEN NULL WHEN q.high > 0 THEN '1' WHEN q.usual > 0 THEN '2' WHEN q.low > 0 THEN '3' END,
           CASE WHEN q.high > 0 THEN q.high_from WHEN q.usual > 0 THEN q.usual_from ELSE q.low_from END,
           CASE WHEN q.high > 0 THEN q.high WHEN q.usual > 0 THEN q.usual ELSE q.low END,
           LEAST(p_outbox_from, IF(q.later > 0 AND q.later_from <= p_now, q.later_from + 1, {{never}}))
      INTO v_shelf, v_from, v_available, v_unordered_from FROM {{queues}} AS q WHERE q.name = p_queue;
    IF v_shelf IS NULL THEN
      LEAVE rounds;
    END IF;

    -- A cursor reads all its rows, with their payloads, when it opens. So a round reads at most 250, and only one after an
    -- expired message, which is usually followed by more. A scan for more messages than the shelf has would read all the
    -- dead rows after them.
    SET v_limit = IF(v_obstacle = 'expired', 1, LEAST(p_take + p_prefetch - p_delivered, v_available, 250));
    CALL {{next_gap}}(p_queue, v_shelf, v_from, v_to, v_gap_end);
    SET v_ids = '', v_count = 0, v_obstacle = NULL;

    OPEN front;
    messages: LOOP
      SET v_id = NULL;
      FETCH front INTO v_id, v_from, v_size, v_can_wait, v_is_unordered, v_is_expired;
      IF v_id IS NULL THEN
        LEAVE messages;
      END IF;
      SET v_obstacle = CASE WHEN p_delivered >= p_take AND NOT v_can_wait THEN 'end'
                            WHEN v_is_unordered OR v_from > p_outbox_place THEN 'limit'
                            WHEN v_is_expired THEN 'expired'
                            WHEN p_delivered > 0 AND v_bytes + v_size > p_max_bytes THEN 'limit' END;
      IF v_obstacle IS NOT NULL THEN
        LEAVE messages;
      END IF;
      SET v_ids = CONCAT(v_ids, ',"', v_id, '"'), v_count = v_count + 1, p_delivered = p_delivered + 1, v_bytes = v_bytes + v_size;
    END LOOP;
    CLOSE front;

    IF v_count > 0 THEN
      SET p_last = GREATEST(p_last, p_now - 1);
      UPDATE JSON_TABLE(CONVERT(CONCAT('[', SUBSTRING(v_ids, 2), ']') USING utf8mb4), '$[*]' COLUMNS (
               n FOR ORDINALITY, id VARCHAR(64) {{ascii}} PATH '$')) AS t
        STRAIGHT_JOIN {{messages}} AS m FORCE INDEX (PRIMARY) ON m.id = t.id
         SET m.shelf = 'f', m.spot = p_now + p_visibility, m.fence = p_last + t.n, m.deliveries = m.deliveries + 1;
      SET p_last = p_last + v_count;
      CALL {{count}}(p_queue, v_shelf, 'f', p_now + p_visibility, v_count);
    END IF;
    CALL {{seek}}(p_queue, v_shelf, v_from);

    IF v_obstacle = 'expired' AND v_expired < 200 THEN
      -- The next message of its key may precede the rest, so the next round reads again.
      CALL {{dead_letter}}(p_queue, p_dead_queue, p_max_dead, p_keep_dead, p_now, v_id, 'expired', p_dead_letters, p_stuck);
      SET v_expired = v_expired + 1;
    ELSEIF v_obstacle IS NOT NULL THEN
      SET p_is_cut_short = p_delivered < p_take;
      LEAVE rounds;
    END IF;
  END WHILE;
END;
