-- Locks the row of a queue for the transaction, creating it if necessary. Every change starts here.
--
-- Returns the record that the other routines pass along as `q`: the row, which save.sql writes back once, and the state
-- of the request. It is not of the table's row type, because that dependency would prevent DROP TABLE.
CREATE OR REPLACE FUNCTION {{lock}}(p_queue text, p_dead_queue text)
RETURNS record LANGUAGE plpgsql AS $$
DECLARE
  q record;
  v_gaps record;
BEGIN
  -- Shorter than the caller's timeout, so that a blocked request has a known outcome.
  IF current_setting('lock_timeout') = '0' THEN
    PERFORM set_config('lock_timeout', '800', true);
  END IF;

  FOR attempt IN 1..2 LOOP
    SELECT r.ctid AS row_id, r.name, r.last, r.paused, r.high, r.high_from, r.usual, r.usual_from, r.low, r.low_from,
           r.later, r.later_from, r.flying, r.flying_from, r.behind, r.ears,
           0::bigint AS now,
           -- The rules. A dead-letter queue has '' as its own, and ignores ordering keys.
           p_dead_queue AS dead_queue, 0::bigint AS max_deliveries, 0::bigint AS max_dead, 0::bigint AS keep_dead,
           -- The earliest due time that this request has set.
           {{never}} AS scheduled,
           -- The push time of the first committed message that is still in the outbox.
           {{never}} AS outbox_from,
           -- The place of the first of them that is due.
           {{never}} AS outbox_place,
           -- The start and end of each gap, which split_gaps.sql describes.
           '{}'::bigint[] AS gaps, false AS has_stored_gaps,
           -- The parts of the response, which step.sql describes.
           0::bigint AS handled, 0::bigint AS stuck, false AS is_cut_short,
           ''::text AS applied, ''::text AS dead_letters, ''::text AS wakeups
      INTO q
      FROM {{queues}} AS r
     WHERE r.name >= p_queue AND r.name <= p_queue
     ORDER BY r.name DESC LIMIT 1
       FOR UPDATE;
    IF FOUND THEN
      q.now := {{now}};
      SELECT n.mark, n.value INTO v_gaps FROM {{find_note}}(p_queue || ' g') AS n WHERE n.value <> '';
      q.has_stored_gaps := FOUND;
      -- The routines of an older release change the queue without splitting its gaps.
      IF q.has_stored_gaps AND v_gaps.mark = hashtextextended({{state_of(q)}}, 0) THEN
        q.gaps := string_to_array(v_gaps.value, ' ')::bigint[];
      END IF;
      RETURN q;
    END IF;

    INSERT INTO {{queues}} (name, last, paused, high, high_from, usual, usual_from, low, low_from,
                            later, later_from, flying, flying_from, behind, ears)
    VALUES (p_queue, {{now}}, 0, 0, {{never}}, 0, {{never}}, 0, {{never}}, 0, {{never}}, 0, {{never}}, 0, '')
    ON CONFLICT DO NOTHING;
  END LOOP;
  RAISE serialization_failure USING MESSAGE = 'the row of the queue was deleted while it was being locked';
END $$;
