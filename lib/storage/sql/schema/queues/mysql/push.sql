-- Entry routine: adds messages in one INSERT. Each is an array:
--
--   0 the number of its batch, which is added or refused as a whole     6 its priority: -1, 0 or 1
--   1 the size of that batch                                            7 its delay
--   2 how many of that batch have a deduplication id                    8 its TTL, or -1
--   3 its id                                                            9 the hash of its deduplication id, or ''
--   4 the hash of its ordering key, or ''                              10 the TTL of that id
--   5 that key                                                         11 its payload
--
-- Returns 'late' if the sender has made a later request. Otherwise it lists the index and the original's id of each
-- duplicate, and the first index and 'full' for each refused batch.
CREATE PROCEDURE IF NOT EXISTS {{push}}(
  p_queue VARCHAR(200) {{ascii}}, p_dead_queue VARCHAR(200) {{ascii}}, p_sender VARCHAR(32) {{ascii}}, p_request BIGINT,
  p_max_length BIGINT,
  -- 1 for FIFO, -1 for LIFO
  p_direction BIGINT,
  p_count BIGINT, p_messages JSON
) SQL SECURITY INVOKER
BEGIN
  DECLARE v_lock_timeout BIGINT DEFAULT @@SESSION.innodb_lock_wait_timeout;
  DECLARE v_sender_note VARCHAR(300) {{ascii}} DEFAULT CONCAT(p_queue, ' s', p_sender);
  DECLARE v_result MEDIUMTEXT {{ascii}} DEFAULT '';
  -- A character per message: d if it is dropped, h if it is the head of its key, otherwise a dash.
  DECLARE v_outcomes MEDIUMTEXT {{ascii}} DEFAULT REPEAT('-', p_count);
  DECLARE v_now, v_last, v_previous_request, v_previous_until, v_outbox_from, v_length, v_new BIGINT;
  DECLARE v_may_overflow, v_is_full, v_is_head TINYINT DEFAULT FALSE;
  DECLARE v_current_batch BIGINT DEFAULT -1;
  DECLARE v_nth, v_batch, v_batch_size, v_batch_deduplicated, v_priority, v_delay, v_once_ttl, v_spot, v_last_spot, v_size BIGINT;
  DECLARE v_id, v_original VARCHAR(64) {{ascii}};
  DECLARE v_line, v_once, v_shelf VARCHAR(32) {{ascii}};
  -- The messages whose outcome depends on those before them.
  DECLARE dependent CURSOR FOR
    SELECT t.* FROM JSON_TABLE(p_messages, '$[*]' COLUMNS (
             n FOR ORDINALITY, batch BIGINT PATH '$[0]', batch_size BIGINT PATH '$[1]', batch_deduplicated BIGINT PATH '$[2]',
             id VARCHAR(64) PATH '$[3]', line VARCHAR(32) PATH '$[4]', priority BIGINT PATH '$[6]', delay BIGINT PATH '$[7]',
             once VARCHAR(32) PATH '$[9]', once_ttl BIGINT PATH '$[10]')) AS t
     WHERE v_may_overflow OR t.line <> '' OR t.once <> ''
     ORDER BY t.n;
  DECLARE added CURSOR FOR
    SELECT LEFT(m.shelf, 1), MIN(m.spot), MAX(m.spot), COUNT(*)
      FROM JSON_TABLE(p_messages, '$[*]' COLUMNS (n FOR ORDINALITY, id VARCHAR(64) {{ascii}} PATH '$[3]')) AS t
      STRAIGHT_JOIN {{messages}} AS m FORCE INDEX (PRIMARY) ON m.id = t.id
     WHERE SUBSTRING(v_outcomes, t.n, 1) <> 'd'
     GROUP BY LEFT(m.shelf, 1);
  DECLARE CONTINUE HANDLER FOR NOT FOUND BEGIN END;
  DECLARE EXIT HANDLER FOR SQLEXCEPTION
  BEGIN
    ROLLBACK AND NO CHAIN NO RELEASE;
    SET SESSION innodb_lock_wait_timeout = v_lock_timeout;
    RESIGNAL;
  END;

  -- Shorter than the caller's timeout, so that a blocked request has a known outcome.
  SET SESSION innodb_lock_wait_timeout = LEAST(v_lock_timeout, 1);
  SET TRANSACTION ISOLATION LEVEL READ COMMITTED;
  START TRANSACTION;
  request: BEGIN
    -- The startup check.
    IF p_queue = '' THEN
      LEAVE request;
    END IF;

    CALL {{lock}}(p_queue, v_last);
    SET v_now = {{now}};
    SELECT n.mark, n.until, IF(n.mark = p_request, n.value, IF(n.mark > p_request, 'late', ''))
      INTO v_previous_request, v_previous_until, v_result
      FROM {{notes}} AS n FORCE INDEX (PRIMARY) WHERE n.name = v_sender_note AND n.until > v_now;
    IF v_previous_request >= p_request THEN
      LEAVE request;
    END IF;

    CALL {{admit}}(p_queue, p_dead_queue, 0, v_outbox_from);
    CALL {{count_outbox}}(p_queue, v_outbox_from, p_max_length, v_length);
    SELECT v_length + {{length_of(q)}} INTO v_length FROM {{queues}} AS q WHERE q.name = p_queue;
    SET v_last = GREATEST(v_last, v_now - 1), v_may_overflow = v_length + p_count > p_max_length;

    OPEN dependent;
    messages: LOOP
      SET v_nth = NULL, v_original = NULL;
      FETCH dependent INTO v_nth, v_batch, v_batch_size, v_batch_deduplicated, v_id, v_line, v_priority, v_delay, v_once, v_once_ttl;
      IF v_nth IS NULL THEN
        LEAVE messages;
      END IF;

      IF v_may_overflow AND v_batch <> v_current_batch THEN
        SET v_current_batch = v_batch, v_new = v_batch_size;
        IF v_length + v_new > p_max_length AND v_batch_deduplicated > 0 THEN
          SELECT v_batch_size - COUNT(*) INTO v_new
            FROM JSON_TABLE(p_messages, '$[*]' COLUMNS (batch BIGINT PATH '$[0]', once VARCHAR(32) {{ascii}} PATH '$[9]')) AS t
            STRAIGHT_JOIN {{notes}} AS n FORCE INDEX (PRIMARY) ON n.name = CONCAT(p_queue, ' ', t.once)
           WHERE t.batch = v_batch AND t.once <> '' AND n.until > v_now;
        END IF;
        SET v_is_full = v_new > 0 AND v_length + v_new > p_max_length;
        IF v_is_full THEN
          SET v_result = CONCAT(v_result, v_nth - 1, ' full ');
        END IF;
      END IF;

      IF v_once <> '' AND NOT v_is_full THEN
        SELECT n.value INTO v_original FROM {{notes}} AS n FORCE INDEX (PRIMARY)
         WHERE n.name = CONCAT(p_queue, ' ', v_once) AND n.until > v_now;
        IF v_original IS NULL THEN
          CALL {{put_note}}(CONCAT(p_queue, ' ', v_once), v_now, v_id, v_now + v_once_ttl);
        ELSE
          SET v_result = CONCAT(v_result, v_nth - 1, ' ', v_original, ' ');
        END IF;
      END IF;
      IF v_is_full OR v_original IS NOT NULL THEN
        SET v_outcomes = INSERT(v_outcomes, v_nth, 1, 'd');
        ITERATE messages;
      END IF;

      SET v_length = v_length + 1;
      IF v_line <> '' AND v_delay = 0 AND p_dead_queue <> '' THEN
        CALL {{join_key}}(p_queue, v_line, v_id, v_priority * {{priority_step}} + p_direction * (v_last + v_nth), v_is_head);
        IF v_is_head THEN
          SET v_outcomes = INSERT(v_outcomes, v_nth, 1, 'h');
        END IF;
      END IF;
    END LOOP;
    CLOSE dependent;

    INSERT INTO {{messages}} (id, queue, shelf, spot, place, until, fence, deliveries, heads, line, turn, death, data)
    SELECT t.id, p_queue,
           CASE WHEN t.delay > 0 THEN 'l'
                WHEN t.line <> '' AND p_dead_queue <> '' AND SUBSTRING(v_outcomes, t.n, 1) <> 'h' THEN t.line
                ELSE t.priority + 2 END,
           -- Equal due times would be enqueued in the order of their ids.
           IF(t.delay > 0, v_now + t.delay + t.n - 1, t.priority * {{priority_step}} + p_direction * (v_last + CAST(t.n AS SIGNED))),
           t.priority * {{priority_step}} + p_direction * (v_last + CAST(t.n AS SIGNED) + t.delay),
           IF(t.ttl < 0, {{never}}, v_now + t.ttl), 0, 0, SUBSTRING(v_outcomes, t.n, 1) = 'h', t.line, t.turn, '', t.data
      FROM JSON_TABLE(p_messages, '$[*]' COLUMNS (
             n FOR ORDINALITY, id VARCHAR(64) PATH '$[3]', line VARCHAR(32) {{ascii}} PATH '$[4]', turn VARCHAR(2000) PATH '$[5]',
             priority BIGINT PATH '$[6]', delay BIGINT PATH '$[7]', ttl BIGINT PATH '$[8]', data MEDIUMTEXT PATH '$[11]')) AS t
     WHERE SUBSTRING(v_outcomes, t.n, 1) <> 'd';

    OPEN added;
    FETCH added INTO v_shelf, v_spot, v_last_spot, v_size;
    WHILE v_shelf IS NOT NULL DO
      CALL {{split_gaps}}(p_queue, v_shelf, v_spot, IF(p_direction < 0, v_last_spot, NULL));
      CALL {{count}}(p_queue, '', v_shelf, v_spot, v_size);
      SET v_shelf = NULL;
      FETCH added INTO v_shelf, v_spot, v_last_spot, v_size;
    END WHILE;
    CLOSE added;

    CALL {{save}}(p_queue, v_last + p_count);
    CALL {{put_note}}(v_sender_note, p_request, v_result, {{request_expiry(v_previous_until, v_now)}});
  END;
  COMMIT AND NO CHAIN NO RELEASE;
  SET SESSION innodb_lock_wait_timeout = v_lock_timeout;
  SELECT v_result;
END;
