-- Records that messages become deliverable at the positions `p_first` to `p_last`; NULL stands for all later ones. Call it
-- before they are counted.
--
-- A long transaction keeps the index entries of consumed messages. A shelf's lower bound skips them, until a message
-- enters in front of them: a retry, the next one of a key that has fallen behind, or any push to a LIFO queue. The range
-- from there to the old bound is therefore kept as a gap, which scans jump over, and which is split when a message enters
-- it. Forgetting a gap is always safe, so only the widest are kept.
CREATE OR REPLACE FUNCTION {{split_gaps}}(q record, p_shelf text, p_first bigint, p_last bigint)
RETURNS record LANGUAGE plpgsql AS $$
DECLARE
  v_bound bigint := CASE p_shelf WHEN '1' THEN q.high_from WHEN '2' THEN q.usual_from WHEN '3' THEN q.low_from END;
  v_last bigint := COALESCE(p_last, p_first + {{any_time}});
  v_new_end bigint := LEAST(v_bound, p_first + {{any_time}});
BEGIN
  IF v_bound IS NULL OR (cardinality(q.gaps) = 0 AND v_new_end - v_last <= {{min_gap}}) THEN
    RETURN q;
  END IF;

  q.gaps := ARRAY(
    SELECT unnest(ARRAY[widest.gap_start, widest.gap_end])
      FROM (SELECT * FROM (SELECT v_last, v_new_end
                           UNION ALL
                           SELECT part.*
                             FROM generate_series(1, cardinality(q.gaps), 2) AS i,
                                  LATERAL (VALUES (q.gaps[i], LEAST(q.gaps[i + 1], p_first)),
                                                  (GREATEST(q.gaps[i], v_last), q.gaps[i + 1])) AS part
                            -- The new gap replaces those that the bound has passed.
                            WHERE q.gaps[i] >= v_bound OR {{shelf_of(q.gaps[i])}} <> p_shelf) AS g(gap_start, gap_end)
             WHERE g.gap_end - g.gap_start > {{min_gap}}
             ORDER BY g.gap_end - g.gap_start DESC LIMIT {{max_gaps}}) AS widest);
  RETURN q;
END $$;
