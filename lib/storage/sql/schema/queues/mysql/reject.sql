-- Dead-letters the message `p_id`, whatever its state.
CREATE PROCEDURE IF NOT EXISTS {{reject}}(
  p_queue VARCHAR(200) {{ascii}}, p_dead_queue VARCHAR(200) {{ascii}}, p_max_dead BIGINT, p_now BIGINT,
  p_id VARCHAR(64) {{ascii}}, p_cause VARCHAR(2000) {{ascii}}, p_outbox_from BIGINT,
  INOUT p_last BIGINT, INOUT p_dead_letters MEDIUMTEXT {{ascii}}, INOUT p_stuck BIGINT
) SQL SECURITY INVOKER
BEGIN
  DECLARE v_due, v_exists BIGINT;
  DECLARE CONTINUE HANDLER FOR NOT FOUND BEGIN END;

  -- admit.sql takes only the front of a backlog. The message enters as a delayed one, which has no place in its key yet.
  IF p_outbox_from < {{never}} THEN
    SELECT o.pushed + o.delay INTO v_due FROM {{outbox}} AS o FORCE INDEX (PRIMARY) WHERE o.id = p_id AND o.queue = p_queue;
  END IF;
  IF v_due IS NOT NULL THEN
    INSERT INTO {{messages}} (id, queue, shelf, spot, place, until, fence, deliveries, heads, line, turn, death, data)
    SELECT o.id, o.queue, 'l', v_due, {{place_of(o)}}, {{never}}, 0, 0, 0, o.line, o.turn, '', o.data
      FROM {{outbox}} AS o WHERE o.id = p_id;
    DELETE FROM {{outbox}} WHERE id = p_id;
    CALL {{count}}(p_queue, '', 'l', v_due, 1);
  END IF;

  SELECT TRUE INTO v_exists FROM {{messages}} AS m FORCE INDEX (PRIMARY) WHERE m.id = p_id AND m.queue = p_queue;
  IF v_exists THEN
    -- The caller may not know the retention, so the recorded one applies.
    CALL {{dead_letter}}(p_queue, p_dead_queue, p_max_dead, NULL, p_now, p_id, p_cause, p_dead_letters, p_stuck);
  END IF;
  IF p_stuck > 0 THEN
    -- A new token, so that its consumer can neither renew nor settle it.
    SET p_last = GREATEST(p_last + 1, p_now);
    UPDATE {{messages}} SET fence = p_last WHERE id = p_id;
  END IF;
END;
