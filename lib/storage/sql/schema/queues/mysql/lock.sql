-- Locks the row of a queue for the transaction, creating it if necessary. Every change starts here.
-- `p_last` is the last position or fencing token issued; a caller that issues more writes it back.
CREATE PROCEDURE IF NOT EXISTS {{lock}}(p_queue VARCHAR(200) {{ascii}}, OUT p_last BIGINT)
SQL SECURITY INVOKER
BEGIN
  DECLARE v_state BIGINT DEFAULT -1;

  SELECT q.last, CRC32({{state_of(q)}}) INTO p_last, v_state FROM {{queues}} AS q WHERE q.name = p_queue FOR UPDATE;
  IF p_last IS NULL THEN
    INSERT IGNORE INTO {{queues}} (name, last, paused, high, high_from, usual, usual_from, low, low_from,
                                   later, later_from, flying, flying_from, behind, ears)
    VALUES (p_queue, {{now}}, 0, 0, {{never}}, 0, {{never}}, 0, {{never}}, 0, {{never}}, 0, {{never}}, 0, '');
    SELECT q.last INTO p_last FROM {{queues}} AS q WHERE q.name = p_queue FOR UPDATE;
  END IF;
  -- The routines of an older release change the queue without splitting its gaps.
  UPDATE {{notes}} SET value = '' WHERE name = CONCAT(p_queue, ' g') AND value <> '' AND mark <> v_state;
END;
