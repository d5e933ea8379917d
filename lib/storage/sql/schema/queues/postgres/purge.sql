-- Deletes up to `p_limit` messages that are not in flight, or the dead letter `p_id`. `q.handled` counts them.
CREATE OR REPLACE FUNCTION {{purge}}(q record, p_limit bigint, p_id text)
RETURNS record LANGUAGE plpgsql AS $$
DECLARE
  v_shelf text;
  v_from bigint;
  m record;
BEGIN
  IF p_id <> '' THEN
    DELETE FROM {{messages}}
     WHERE ctid = (SELECT f.row_id FROM {{find_message}}(p_id) AS f WHERE f.queue = q.name AND f.shelf = '2');
    q.handled := FOUND::int;
    RETURN {{count}}(q, '2', '', 0, q.handled);
  END IF;

  WHILE q.handled < p_limit AND q.high + q.usual + q.low + q.later > 0 LOOP
    v_shelf := CASE WHEN q.high > 0 THEN '1' WHEN q.usual > 0 THEN '2' WHEN q.low > 0 THEN '3' ELSE 'l' END;
    v_from := CASE v_shelf WHEN '1' THEN q.high_from WHEN '2' THEN q.usual_from WHEN '3' THEN q.low_from ELSE q.later_from END;
    DELETE FROM {{messages}} AS d
     WHERE d.ctid = (SELECT r.ctid FROM {{messages}} AS r
                      WHERE r.queue = q.name AND r.shelf = v_shelf AND r.spot >= v_from ORDER BY r.spot LIMIT 1)
    RETURNING d.heads, d.line INTO m;
    IF FOUND THEN
      q := {{count}}(q, v_shelf, '', 0, 1);
      q.handled := q.handled + 1;
    END IF;
    q := {{seek}}(q, v_shelf, v_from);
    IF m.heads = 1 THEN
      q := {{advance_key}}(q, m.line);
    END IF;
  END LOOP;

  -- The messages that are still blocked wait behind one in flight.
  IF q.handled < p_limit AND q.behind > 0 THEN
    WITH deleted AS (
      DELETE FROM {{messages}} WHERE ctid = ANY (ARRAY(
        SELECT b.ctid FROM {{messages}} AS b WHERE b.queue = q.name AND b.shelf > 'k' AND b.shelf < 'l'
         ORDER BY b.shelf, b.spot LIMIT p_limit - q.handled))
      RETURNING 1
    )
    SELECT count(*) AS deleted INTO m FROM deleted;
    q.handled := q.handled + m.deleted;
    q.behind := CASE WHEN q.handled < p_limit THEN 0 ELSE q.behind - m.deleted END;
  END IF;
  RETURN q;
END $$;
