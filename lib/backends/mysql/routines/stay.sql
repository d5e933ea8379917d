-- The heartbeat of waiters: refreshes their queue entries for `p_longer_ms` more than a claim does. Returns a digit per
-- entry: 1 if it should claim again, because the key may be available or the entry is gone or locked, otherwise 0.
CREATE PROCEDURE IF NOT EXISTS {{stay}}(p_entries JSON, p_longer_ms INT)
SQL SECURITY INVOKER
BEGIN
  DECLARE v_now BIGINT DEFAULT {{now}};
  DECLARE v_refreshed TEXT CHARACTER SET ascii;
  {{begin_request}};

  -- A locked entry is skipped, so that it delays no other key. `renew_step` explains the form of the join.
  SELECT GROUP_CONCAT(e.nth) INTO v_refreshed FROM (SELECT * FROM {{entries}} AS j) AS e
    STRAIGHT_JOIN {{waiters}} AS w FORCE INDEX (PRIMARY) ON w.`key` = e.lock_key AND w.owner = e.owner
   WHERE w.seen_at > v_now - {{waiter_ttl}} FOR UPDATE SKIP LOCKED;
  UPDATE {{entries}} AS e
    STRAIGHT_JOIN {{waiters}} AS w FORCE INDEX (PRIMARY) ON w.`key` = e.lock_key AND w.owner = e.owner
     SET w.seen_at = v_now + p_longer_ms * 1000
   WHERE FIND_IN_SET(e.nth, v_refreshed);

  -- SELECT INTO, because SET would lock the rows that it reads, in a deadlock-prone order.
  SELECT COALESCE(GROUP_CONCAT(d.digit ORDER BY d.nth SEPARATOR ''), '') INTO v_reply FROM (
    SELECT e.nth, CASE
        WHEN w.ticket IS NULL OR w.seen_at <> v_now + p_longer_ms * 1000 THEN '1'
        WHEN w.mode = 'e' AND EXISTS (SELECT 1 FROM {{waiters_ahead}}) THEN '0'
        WHEN {{fits_holders}} THEN '1'
        ELSE '0' END AS digit
      FROM {{entries}} AS e
      LEFT JOIN {{waiters}} AS w ON w.`key` = e.lock_key AND w.owner = e.owner AND w.seen_at > v_now - {{waiter_ttl}}
     {{no_merge}}
  ) AS d;
  {{end_request}};
END;
