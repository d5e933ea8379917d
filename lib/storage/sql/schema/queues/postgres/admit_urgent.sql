-- Keeps a backlog in the outbox from delaying or being overtaken by other messages. Of those that are due, it admits up to
-- 100 in delivery order, and sets `q.outbox_place` to the place of the next, which no delivery may pass.
--
-- A message with a key or deduplication id depends on earlier ones, and is left to admit.sql. The outbox has no index by
-- place, so the middle of a very large backlog is not considered.
CREATE OR REPLACE FUNCTION {{admit_urgent}}(q record)
RETURNS record LANGUAGE plpgsql AS $$
DECLARE
  v_batch tid[] := '{}';
  o record;
BEGIN
  FOR o IN
    SELECT b.row_id, b.place, b.is_dependent
      FROM ((SELECT c.ctid AS row_id, {{place_of(c)}} AS place, {{is_due(c, q.now)}} AS is_due,
                    c.line <> '' OR c.once <> '' AS is_dependent
               FROM {{outbox}} AS c WHERE c.queue = q.name AND c.pushed >= q.outbox_from
              ORDER BY c.pushed LIMIT {{outbox_oldest}})
            UNION ALL
            (SELECT c.ctid, {{place_of(c)}}, {{is_due(c, q.now)}}, c.line <> '' OR c.once <> ''
               FROM {{outbox}} AS c WHERE c.queue = q.name AND c.pushed >= q.outbox_from
              ORDER BY c.pushed DESC LIMIT {{outbox_newest}})) AS b
     WHERE b.is_due
     ORDER BY b.place LIMIT 101
  LOOP
    IF o.is_dependent OR cardinality(v_batch) = 100 THEN
      q.outbox_place := o.place;
      EXIT;
    END IF;
    v_batch := v_batch || o.row_id;
  END LOOP;
  RETURN {{admit_batch}}(q, q.now, v_batch);
END $$;
