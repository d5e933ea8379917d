-- Deletes up to 100 dead letters whose retention has ended. `q` is the dead-letter queue. `p_keep` is recorded as its
-- retention; NULL applies the recorded one.
CREATE OR REPLACE FUNCTION {{expire}}(q record, p_keep bigint)
RETURNS record LANGUAGE plpgsql AS $$
DECLARE
  v_keep bigint := (SELECT n.mark FROM {{find_note}}(q.name || ' r') AS n);
  v_deleted bigint;
BEGIN
  IF p_keep <> COALESCE(v_keep, 0) THEN
    v_keep := p_keep;
    PERFORM {{put_note}}(q.name || ' r', v_keep, '', {{never}});
  END IF;

  IF q.usual > 0 AND q.usual_from < q.now - v_keep THEN
    DELETE FROM {{messages}} WHERE ctid = ANY (ARRAY(
      SELECT oldest.row_id
        FROM (SELECT m.ctid AS row_id, m.spot FROM {{messages}} AS m
               WHERE m.queue = q.name AND m.shelf = '2' AND m.spot >= q.usual_from AND m.spot < q.now - v_keep
               ORDER BY m.spot LIMIT 100) AS oldest
       -- A message that was pushed here directly in LIFO order has a negative position.
       WHERE abs(oldest.spot) < q.now - v_keep));
    GET DIAGNOSTICS v_deleted = ROW_COUNT;
    q := {{count}}(q, '2', '', 0, v_deleted);
    q := {{seek}}(q, '2', q.usual_from);
  END IF;
  RETURN q;
END $$;
