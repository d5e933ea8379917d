-- Writes back the row and the gaps that lock.sql has read.
CREATE OR REPLACE FUNCTION {{save}}(q record)
RETURNS void LANGUAGE plpgsql AS $$
BEGIN
  UPDATE {{queues}}
     SET last = q.last, paused = q.paused, behind = q.behind, ears = q.ears,
         high = q.high, high_from = q.high_from,
         usual = q.usual, usual_from = q.usual_from,
         low = q.low, low_from = q.low_from,
         later = q.later, later_from = q.later_from,
         flying = q.flying, flying_from = q.flying_from
   WHERE ctid = q.row_id;

  IF q.high + q.usual + q.low = 0 THEN
    q.gaps := '{}';
  END IF;
  IF cardinality(q.gaps) > 0 OR q.has_stored_gaps THEN
    PERFORM {{put_note}}(q.name || ' g', hashtextextended({{state_of(q)}}, 0), array_to_string(q.gaps, ' '), {{never}});
  END IF;
END $$;
