-- Renews leases in its caller's transaction, and never revives an expired one. The reply has a digit per entry:
-- 1 renewed, 0 gone, 2 skipped because its row is locked and must not delay the others.
CREATE PROCEDURE IF NOT EXISTS {{renew_step}}(p_entries JSON, OUT p_reply MEDIUMTEXT CHARACTER SET ascii)
SQL SECURITY INVOKER
BEGIN
  DECLARE v_now BIGINT DEFAULT {{now}};
  DECLARE v_nth, v_ttl_ms BIGINT;
  DECLARE v_key VARCHAR(512) {{ascii}};
  DECLARE v_owner VARCHAR(128) {{ascii}};
  DECLARE v_skipped TEXT CHARACTER SET ascii;
  -- MySQL can lock a join with JSON_TABLE only through a derived table. Without FORCE INDEX it would scan a small table
  -- and lock the rows of other keys.
  DECLARE exclusive_leases CURSOR FOR
    SELECT e.nth, e.ttl_ms, t.`key`, t.owner FROM (SELECT * FROM {{entries}} AS j) AS e
      STRAIGHT_JOIN {{locks}} AS t FORCE INDEX (PRIMARY) ON t.`key` = e.lock_key AND t.owner = e.owner
     WHERE t.lingers = 0 AND t.lease_until > v_now ORDER BY t.`key` FOR UPDATE SKIP LOCKED;
  DECLARE shared_leases CURSOR FOR
    SELECT e.nth, e.ttl_ms, t.`key`, t.owner FROM (SELECT * FROM {{entries}} AS j) AS e
      STRAIGHT_JOIN {{holders}} AS t FORCE INDEX (PRIMARY) ON t.`key` = e.lock_key AND t.owner = e.owner
     WHERE t.lingers = 0 AND t.lease_until > v_now ORDER BY t.`key` FOR UPDATE SKIP LOCKED;
  DECLARE CONTINUE HANDLER FOR NOT FOUND SET v_nth = NULL;

  SET p_reply = REPEAT('0', JSON_LENGTH(p_entries));
  OPEN exclusive_leases;
  FETCH exclusive_leases INTO v_nth, v_ttl_ms, v_key, v_owner;
  WHILE v_nth IS NOT NULL DO
    UPDATE {{locks}} SET {{extend_lease(v_now, v_ttl_ms)}}
     WHERE `key` = v_key AND owner = v_owner;
    SET p_reply = INSERT(p_reply, v_nth, 1, '1');
    FETCH exclusive_leases INTO v_nth, v_ttl_ms, v_key, v_owner;
  END WHILE;
  CLOSE exclusive_leases;

  IF LOCATE('0', p_reply) > 0 THEN
    OPEN shared_leases;
    FETCH shared_leases INTO v_nth, v_ttl_ms, v_key, v_owner;
    WHILE v_nth IS NOT NULL DO
      UPDATE {{holders}} SET {{extend_lease(v_now, v_ttl_ms)}}
       WHERE `key` = v_key AND owner = v_owner;
      SET p_reply = INSERT(p_reply, v_nth, 1, '1');
      FETCH shared_leases INTO v_nth, v_ttl_ms, v_key, v_owner;
    END WHILE;
    CLOSE shared_leases;
  END IF;

  -- A valid lease that the cursors did not return was skipped.
  IF LOCATE('0', p_reply) > 0 THEN
    SELECT COALESCE(GROUP_CONCAT(e.nth), '') INTO v_skipped FROM {{entries}} AS e
      LEFT JOIN {{locks}} AS l FORCE INDEX (PRIMARY) ON l.`key` = e.lock_key AND l.owner = e.owner
      LEFT JOIN {{holders}} AS h FORCE INDEX (PRIMARY) ON h.`key` = e.lock_key AND h.owner = e.owner
     WHERE SUBSTRING(p_reply, e.nth, 1) = '0'
       AND ((l.lingers = 0 AND l.lease_until > v_now) OR (h.lingers = 0 AND h.lease_until > v_now));
    WHILE v_skipped <> '' DO
      SET p_reply = INSERT(p_reply, SUBSTRING_INDEX(v_skipped, ',', 1), 1, '2');
      SET v_skipped = SUBSTRING(v_skipped, LENGTH(SUBSTRING_INDEX(v_skipped, ',', 1)) + 2);
    END WHILE;
  END IF;
END;
