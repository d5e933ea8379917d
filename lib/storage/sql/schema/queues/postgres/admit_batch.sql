-- Moves messages from the outbox into their queue, all at once. None of them may be due by `p_due_by` and have a key.
CREATE OR REPLACE FUNCTION {{admit_batch}}(q record, p_due_by bigint, p_rows tid[])
RETURNS record LANGUAGE plpgsql AS $$
DECLARE
  m record;
BEGIN
  IF cardinality(p_rows) = 0 THEN
    RETURN q;
  END IF;

  FOR m IN
    WITH removed AS (
      DELETE FROM {{outbox}} AS o WHERE o.ctid = ANY (p_rows)
      RETURNING o.*, {{place_of(o)}} AS place, {{is_due(o, p_due_by)}} AS is_due
    ), added AS (
      INSERT INTO {{messages}} (id, queue, shelf, spot, place, until, fence, deliveries, heads, line, turn, death, data)
      SELECT o.id, o.queue, CASE WHEN o.is_due THEN {{shelf_of(o.place)}} ELSE 'l' END,
             CASE WHEN o.is_due THEN o.place ELSE o.pushed + o.delay END, o.place,
             CASE WHEN o.ttl < 0 THEN {{never}} ELSE o.pushed + o.ttl END, 0, 0, 0, o.line, o.turn, '', o.data
        FROM removed AS o
      RETURNING shelf, spot
    )
    SELECT a.shelf, min(a.spot) AS spot, count(*) AS size FROM added AS a GROUP BY a.shelf
  LOOP
    q := {{count}}({{split_gaps}}(q, m.shelf, m.spot, NULL), '', m.shelf, m.spot, m.size);
    IF m.shelf = 'l' THEN
      q.scheduled := LEAST(q.scheduled, m.spot);
    END IF;
  END LOOP;
  RETURN q;
END $$;
