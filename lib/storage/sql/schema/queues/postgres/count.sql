-- Updates the counters for messages that moved between two shelves. '' stands for outside the queue, and `p_spot` is
-- their lowest position on the new shelf. For messages from outside, the caller splits the gaps.
CREATE OR REPLACE FUNCTION {{count}}(q record, p_from text, p_to text, p_spot bigint, p_count bigint)
RETURNS record LANGUAGE plpgsql AS $$
BEGIN
  IF p_from <> '' AND p_to IN ('1', '2', '3') THEN
    q := {{split_gaps}}(q, p_to, p_spot, p_spot);
  END IF;

  CASE p_from
    WHEN '' THEN NULL;
    WHEN 'f' THEN
      q.flying := q.flying - p_count;
      IF q.flying = 0 THEN q.flying_from := {{never}}; END IF;
    WHEN '2' THEN
      q.usual := q.usual - p_count;
      IF q.usual = 0 THEN q.usual_from := {{never}}; END IF;
    WHEN '1' THEN
      q.high := q.high - p_count;
      IF q.high = 0 THEN q.high_from := {{never}}; END IF;
    WHEN '3' THEN
      q.low := q.low - p_count;
      IF q.low = 0 THEN q.low_from := {{never}}; END IF;
    WHEN 'l' THEN
      q.later := q.later - p_count;
      IF q.later = 0 THEN q.later_from := {{never}}; END IF;
    ELSE
      q.behind := q.behind - p_count;
  END CASE;

  CASE p_to
    WHEN '' THEN NULL;
    WHEN 'f' THEN q.flying := q.flying + p_count; q.flying_from := LEAST(q.flying_from, p_spot);
    WHEN '2' THEN q.usual := q.usual + p_count; q.usual_from := LEAST(q.usual_from, p_spot);
    WHEN '1' THEN q.high := q.high + p_count; q.high_from := LEAST(q.high_from, p_spot);
    WHEN '3' THEN q.low := q.low + p_count; q.low_from := LEAST(q.low_from, p_spot);
    WHEN 'l' THEN q.later := q.later + p_count; q.later_from := LEAST(q.later_from, p_spot);
    ELSE q.behind := q.behind + p_count;
  END CASE;
  RETURN q;
END $$;
