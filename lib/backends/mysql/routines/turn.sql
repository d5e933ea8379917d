-- The read-only poll of waiters. Returns a digit per entry: 1 if it can acquire or is gone, 0 if it is first, otherwise
-- the number ahead plus one, up to 9. An entry that has been handed the lock, durably, reads 1(FENCE); that is
-- reliable only under READ COMMITTED. It rolls back so that a session without autocommit keeps no stale snapshot.
CREATE PROCEDURE IF NOT EXISTS {{turn}}(p_entries JSON)
SQL SECURITY INVOKER
BEGIN
  DECLARE v_now BIGINT DEFAULT {{now}};
  DECLARE v_saved_length BIGINT UNSIGNED DEFAULT @@SESSION.group_concat_max_len;

  {{rollback}};
  SET SESSION group_concat_max_len = CAST(GREATEST(v_saved_length, 65536) AS UNSIGNED);
  SELECT COALESCE(GROUP_CONCAT(d.digit ORDER BY d.nth SEPARATOR ''), '') AS reply FROM (
    SELECT e.nth, CASE
        WHEN w.ticket IS NULL THEN COALESCE((
          SELECT IF(IS_FREE_LOCK({{commit_lock_name(l.owner)}}), CONCAT('1(', l.fence, ')'), NULL)
            FROM {{locks}} AS l
           WHERE l.`key` = e.lock_key AND l.owner = e.owner AND NOT l.lingers AND l.lease_until > v_now), '1')
        WHEN NOT EXISTS (SELECT 1 FROM {{waiters_ahead}})
          THEN IF({{fits_holders}}, '1', '0')
        -- A shared or semaphore claim can enter together with those ahead, if they all fit.
        WHEN w.mode <> 'e'
          AND NOT EXISTS (SELECT 1 FROM {{waiters_ahead}} AND a.mode <> w.mode)
          AND {{fits_holders}}
          AND (w.mode = 's' OR (
            SELECT SUM(a.take) + w.take
                     + COALESCE((SELECT SUM(h.take) FROM {{holders}} AS h WHERE h.`key` = w.`key` AND h.closed_until > v_now), 0)
                   <= LEAST(w.permits, MIN(a.permits),
                        COALESCE((SELECT MIN(h.permits) FROM {{holders}} AS h WHERE h.`key` = w.`key` AND h.closed_until > v_now), w.permits))
              FROM {{waiters_ahead}}))
          THEN '1'
        ELSE CAST(LEAST(9, (SELECT COUNT(*) + 1 FROM {{waiters_ahead}})) AS CHAR) END AS digit
      FROM {{entries}} AS e
      LEFT JOIN {{waiters}} AS w ON w.`key` = e.lock_key AND w.owner = e.owner AND w.seen_at > v_now - {{waiter_ttl}}
     {{no_merge}}
  ) AS d;
  {{rollback}};
  SET SESSION group_concat_max_len = v_saved_length;
END;
