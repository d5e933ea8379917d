-- Raises the lower bound of a shelf to its first message, so that later scans skip the dead rows before it. No message
-- lies below `p_from`. If a counted message is missing, rows were changed by hand, and the shelf is counted again.
CREATE OR REPLACE FUNCTION {{seek}}(q record, p_shelf text, p_from bigint)
RETURNS record LANGUAGE plpgsql AS $$
DECLARE
  v_count bigint := CASE p_shelf WHEN '1' THEN q.high WHEN '2' THEN q.usual WHEN '3' THEN q.low
                                 WHEN 'l' THEN q.later WHEN 'f' THEN q.flying END;
  v_first bigint;
  v_gap bigint[];
BEGIN
  IF v_count = 0 THEN
    RETURN q;
  END IF;

  WHILE v_first IS NULL AND p_from < {{never}} LOOP
    v_gap := {{next_gap}}(CASE WHEN p_shelf IN ('l', 'f') THEN '{}' ELSE q.gaps END, p_from);
    SELECT m.spot INTO v_first FROM {{messages}} AS m
     WHERE m.queue = q.name AND m.shelf = p_shelf AND m.spot >= p_from AND m.spot <= v_gap[1]
     ORDER BY m.spot LIMIT 1;
    p_from := v_gap[2];
  END LOOP;
  IF v_first IS NULL THEN
    q.gaps := '{}';
    SELECT count(*), COALESCE(min(m.spot), {{never}}) INTO v_count, v_first FROM {{messages}} AS m
     WHERE m.queue = q.name AND m.shelf = p_shelf;
  END IF;

  CASE p_shelf
    WHEN '2' THEN q.usual := v_count; q.usual_from := v_first;
    WHEN '1' THEN q.high := v_count; q.high_from := v_first;
    WHEN '3' THEN q.low := v_count; q.low_from := v_first;
    WHEN 'l' THEN q.later := v_count; q.later_from := v_first;
    WHEN 'f' THEN q.flying := v_count; q.flying_from := v_first;
  END CASE;
  RETURN q;
END $$;
