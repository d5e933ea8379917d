-- Counts the committed messages that admit.sql has left in the outbox, as far as they matter to `p_max_length`.
CREATE PROCEDURE IF NOT EXISTS {{count_outbox}}(
  p_queue VARCHAR(200) {{ascii}}, p_outbox_from BIGINT, p_max_length BIGINT, OUT p_count BIGINT
) SQL SECURITY INVOKER
BEGIN
  SET p_count = 0;
  IF p_outbox_from < {{never}} AND p_max_length < {{no_limit}} THEN
    SELECT COUNT(*) INTO p_count
      FROM (SELECT 1 FROM {{outbox}} AS o FORCE INDEX (arrivals) WHERE o.queue = p_queue AND o.pushed >= p_outbox_from
             LIMIT p_max_length) AS backlog;
  END IF;
END;
