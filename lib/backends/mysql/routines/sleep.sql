-- Blocks the wake-up connection of a process with waiters, until a releaser interrupts it with KILL QUERY. It then
-- returns the holder of `p_key` as 'FENCE OWNER', if that is durable; on timeout it returns nothing. It only reads, so
-- it can be killed at any point. Requires READ COMMITTED.
--
-- It waits for `p_blocker_name`, a named lock that another connection of the same process holds. An interruption raises
-- error 1317 on MySQL and yields a row on MariaDB. SLEEP() is avoided: on MariaDB its callers share a mutex, and a KILL
-- that finds it held can stall the server for two seconds.
CREATE PROCEDURE IF NOT EXISTS {{sleep}}(p_blocker_name VARCHAR(64), p_key VARCHAR(512) {{ascii}})
SQL SECURITY INVOKER
BEGIN
  DECLARE v_is_woken TINYINT DEFAULT 0;

  BEGIN
    DECLARE CONTINUE HANDLER FOR 1317 SET v_is_woken = 1;
    SELECT 1 INTO v_is_woken FROM DUAL
     WHERE /* interlock: until a lock comes free */ GET_LOCK(p_blocker_name, {{sleep_s}}) IS NULL;
  END;
  IF v_is_woken THEN
    SELECT IF(IS_FREE_LOCK({{commit_lock_name(owner)}}), CONCAT(fence, _ascii' ', owner), _ascii'') AS reply
      FROM {{locks}} WHERE `key` = p_key AND NOT lingers AND lease_until > {{now}};
  END IF;
END;
