-- Ends a change: writes back the last position or fencing token issued, and marks the gaps as valid for the queue's row.
CREATE PROCEDURE IF NOT EXISTS {{save}}(p_queue VARCHAR(200) {{ascii}}, p_last BIGINT)
SQL SECURITY INVOKER
BEGIN
  UPDATE {{queues}} SET last = p_last WHERE name = p_queue;
  UPDATE {{notes}} AS n FORCE INDEX (PRIMARY) STRAIGHT_JOIN {{queues}} AS q ON q.name = p_queue
     SET n.mark = CRC32({{state_of(q)}}), n.value = IF(q.high + q.usual + q.low > 0, n.value, '')
   WHERE n.name = CONCAT(p_queue, ' g') AND n.value <> '';
END;
