-- Counts the committed messages that admit.sql has left in the outbox, as far as they matter to `p_max_length`.
CREATE OR REPLACE FUNCTION {{count_outbox}}(q record, p_max_length bigint)
RETURNS bigint LANGUAGE plpgsql AS $$
BEGIN
  IF q.outbox_from = {{never}} OR p_max_length >= {{no_limit}} THEN
    RETURN 0;
  END IF;
  RETURN (SELECT count(*) FROM (SELECT FROM {{outbox}} AS o WHERE o.queue = q.name AND o.pushed >= q.outbox_from
                                 ORDER BY o.pushed LIMIT p_max_length) AS backlog);
END $$;
