-- Moves the oldest committed messages from the outbox into their queue: up to 1,000 or 4 MB, of which 200 may have a key or
-- deduplication id. `p_outbox_from` is the push time of the first message that is left.
--
-- A cursor reads all its rows, with their payloads, when it opens, so it works in rounds of 100. Each reads one snapshot
-- from its start and locks nothing, so open transactions are skipped, and no message is admitted before one that
-- committed earlier.
--
-- Delayed messages that are due by `p_due_by` are enqueued at once. It is 0 unless the request receives, as in reclaim.sql.
CREATE PROCEDURE IF NOT EXISTS {{admit}}(
  p_queue VARCHAR(200) {{ascii}}, p_dead_queue VARCHAR(200) {{ascii}}, p_due_by BIGINT, OUT p_outbox_from BIGINT
) SQL SECURITY INVOKER
BEGIN
  DECLARE v_count, v_round_end, v_dependent, v_bytes BIGINT DEFAULT 0;
  DECLARE v_is_full TINYINT DEFAULT FALSE;
  DECLARE v_batch MEDIUMTEXT {{ascii}};
  DECLARE v_id VARCHAR(64) {{ascii}};
  DECLARE v_line, v_once VARCHAR(32) {{ascii}};
  DECLARE v_pushed, v_is_due, v_once_ttl, v_size, v_first_pushed BIGINT;
  DECLARE arrived CURSOR FOR
    SELECT o.id, o.line, o.once, o.pushed, {{is_due(o, p_due_by)}}, o.once_ttl, OCTET_LENGTH(o.data)
      FROM {{outbox}} AS o FORCE INDEX (arrivals) WHERE o.queue = p_queue ORDER BY o.pushed LIMIT 101;
  DECLARE CONTINUE HANDLER FOR NOT FOUND BEGIN END;

  REPEAT
    SET p_outbox_from = {{never}}, v_batch = '', v_round_end = v_count + 100;
    OPEN arrived;
    messages: LOOP
      SET v_id = NULL, v_first_pushed = NULL, v_is_full = v_count = 1000 OR v_dependent = 200 OR v_bytes >= 4000000;
      FETCH arrived INTO v_id, v_line, v_once, v_pushed, v_is_due, v_once_ttl, v_size;
      IF v_id IS NULL THEN
        LEAVE messages;
      ELSEIF v_is_full OR v_count = v_round_end THEN
        SET p_outbox_from = v_pushed;
        LEAVE messages;
      END IF;
      SET v_count = v_count + 1, v_dependent = v_dependent + (v_line <> '' OR v_once <> ''), v_bytes = v_bytes + v_size;

      IF v_once <> '' THEN
        SELECT n.mark INTO v_first_pushed FROM {{notes}} AS n FORCE INDEX (PRIMARY)
         WHERE n.name = CONCAT(p_queue, ' ', v_once) AND n.until > v_pushed;
        IF v_first_pushed IS NULL THEN
          CALL {{put_note}}(CONCAT(p_queue, ' ', v_once), v_pushed, v_id, v_pushed + v_once_ttl);
        END IF;
      END IF;

      -- It is a duplicate only if the two deduplication windows overlap.
      IF v_first_pushed < v_pushed + v_once_ttl THEN
        DELETE FROM {{outbox}} WHERE id = v_id;
      ELSEIF v_line <> '' AND v_is_due THEN
        INSERT INTO {{messages}} (id, queue, shelf, spot, place, until, fence, deliveries, heads, line, turn, death, data)
        SELECT o.id, o.queue, o.priority + 2, {{place_of(o)}}, {{place_of(o)}}, IF(o.ttl < 0, {{never}}, o.pushed + o.ttl),
               0, 0, 0, o.line, o.turn, '', o.data
          FROM {{outbox}} AS o WHERE o.id = v_id;
        CALL {{enqueue}}(p_queue, p_dead_queue, v_id, '');
        DELETE FROM {{outbox}} WHERE id = v_id;
      ELSE
        SET v_batch = CONCAT(v_batch, ',"', v_id, '"');
      END IF;
    END LOOP;
    CLOSE arrived;
    CALL {{admit_batch}}(p_queue, p_due_by, v_batch);
  UNTIL v_is_full OR p_outbox_from = {{never}} END REPEAT;
END;
