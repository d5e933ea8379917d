-- Deletes up to 100 dead letters whose retention has ended. `p_queue` is the locked dead-letter queue. `p_keep` is
-- recorded as its retention; NULL applies the recorded one.
CREATE PROCEDURE IF NOT EXISTS {{expire}}(p_queue VARCHAR(200) {{ascii}}, p_keep BIGINT, p_now BIGINT)
SQL SECURITY INVOKER
BEGIN
  DECLARE v_keep, v_from BIGINT;

  SELECT n.mark INTO v_keep FROM {{notes}} AS n WHERE n.name = CONCAT(p_queue, ' r');
  IF p_keep <> COALESCE(v_keep, 0) THEN
    SET v_keep = p_keep;
    CALL {{put_note}}(CONCAT(p_queue, ' r'), v_keep, '', {{never}});
  END IF;

  SELECT q.usual_from INTO v_from FROM {{queues}} AS q WHERE q.name = p_queue AND q.usual > 0;
  IF v_from < p_now - v_keep THEN
    DELETE m FROM (SELECT d.id, d.spot FROM {{messages}} AS d FORCE INDEX (shelves)
                    WHERE d.queue = p_queue AND d.shelf = '2' AND d.spot >= v_from AND d.spot < p_now - v_keep
                    ORDER BY d.spot LIMIT 100) AS oldest
      STRAIGHT_JOIN {{messages}} AS m FORCE INDEX (PRIMARY) ON m.id = oldest.id
     -- A message that was pushed here directly in LIFO order has a negative position.
     WHERE ABS(oldest.spot) < p_now - v_keep;
    CALL {{count}}(p_queue, '2', '', 0, ROW_COUNT());
    CALL {{seek}}(p_queue, '2', v_from);
  END IF;
END;
