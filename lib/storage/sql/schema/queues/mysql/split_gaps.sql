-- Records that messages become deliverable at the positions `p_first` to `p_last`; NULL stands for all later ones. Call it
-- before they are counted.
--
-- A long transaction keeps the index entries of consumed messages. A shelf's lower bound skips them, until a message
-- enters in front of them: a retry, the next one of a key that has fallen behind, or any push to a LIFO queue. The range
-- from there to the old bound is therefore kept as a gap, which scans jump over, and which is split when a message enters
-- it. Forgetting a gap is always safe, so only the widest are kept.
--
-- The note of the gaps lists each as `(start,end)`.
CREATE PROCEDURE IF NOT EXISTS {{split_gaps}}(
  p_queue VARCHAR(200) {{ascii}}, p_shelf VARCHAR(32) {{ascii}}, p_first BIGINT, p_last BIGINT
) SQL SECURITY INVOKER
this: BEGIN
  DECLARE v_last BIGINT DEFAULT COALESCE(p_last, p_first + {{any_time}});
  DECLARE v_stored, v_unread, v_gaps, v_gap, v_narrowest VARCHAR(2000) {{ascii}} DEFAULT '';
  DECLARE v_narrowest_width BIGINT DEFAULT {{never}};
  DECLARE v_count INT DEFAULT 0;
  DECLARE v_bound, v_start, v_end BIGINT;

  IF p_shelf NOT IN ('1', '2', '3') THEN
    LEAVE this;
  END IF;
  SELECT CASE p_shelf WHEN '1' THEN q.high_from WHEN '2' THEN q.usual_from ELSE q.low_from END, COALESCE(n.value, '')
    INTO v_bound, v_stored
    FROM {{queues}} AS q LEFT JOIN {{notes}} AS n ON n.name = CONCAT(p_queue, ' g') WHERE q.name = p_queue;

  -- The new gap first, then the stored ones.
  SET v_start = v_last, v_end = LEAST(v_bound, p_first + {{any_time}}), v_unread = v_stored;
  gaps: LOOP
    IF v_end - v_start > {{min_gap}} THEN
      IF v_start < v_last AND v_end > p_first THEN
        SET v_unread = CONCAT('(', v_start, ',', p_first, ')(', v_last, ',', v_end, ')', v_unread);
      ELSE
        SET v_gap = CONCAT('(', v_start, ',', v_end, ')'), v_gaps = CONCAT(v_gaps, v_gap), v_count = v_count + 1;
        IF v_end - v_start < v_narrowest_width THEN
          SET v_narrowest = v_gap, v_narrowest_width = v_end - v_start;
        END IF;
      END IF;
    END IF;
    IF v_unread = '' THEN
      LEAVE gaps;
    END IF;
    SET v_start = SUBSTRING(SUBSTRING_INDEX(v_unread, ',', 1), 2),
        v_end = SUBSTRING_INDEX(SUBSTRING_INDEX(v_unread, ')', 1), ',', -1),
        v_unread = SUBSTRING(v_unread, LOCATE(')', v_unread) + 1);
    -- The new gap replaces those that the bound has passed.
    IF v_start < v_bound AND {{shelf_of(v_start)}} = p_shelf THEN
      SET v_end = v_start;
    END IF;
  END LOOP;

  IF v_count > {{max_gaps}} THEN
    SET v_gaps = REPLACE(v_gaps, v_narrowest, '');
  END IF;
  IF v_gaps <> v_stored THEN
    CALL {{put_note}}(CONCAT(p_queue, ' g'), 0, v_gaps, {{never}});
  END IF;
END;
