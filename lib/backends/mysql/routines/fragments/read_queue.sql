-- Reads the wait queue before a release, and sets:
--
--   v_waiters, v_oldest_heartbeat
--   v_is_simple     true if there are waiters, all are alive, and `v_caller` is not among them
--   v_wakeup_name   the named lock of the first waiter's wake-up connection
--   v_successor     the first waiter, if the queue is simple, it accepts a handoff, and that connection exists
--   v_ttl_ms        its TTL
--
-- The lock row is not locked yet, so others may still join and that waiter may leave.
-- The minimum of fixed-width fields finds the first entry without sorting.
SELECT COUNT(*), MIN(seen_at), MIN({{is_alive(seen_at, v_now)}} AND owner <> v_caller),
       MIN(CONCAT(LPAD(ticket, 20, _ascii'0'), RPAD(take, 12, _ascii' '), owner))
  INTO v_waiters, v_oldest_heartbeat, v_is_simple, v_first FROM {{waiters}} WHERE `key` = p_key;
SET v_ttl_ms = -CAST(RTRIM(SUBSTRING(v_first, 21, 12)) AS SIGNED), v_first = SUBSTRING(v_first, 33);
SET v_wakeup_name = {{wakeup_name(v_first)}};
IF v_is_simple AND v_ttl_ms > 0 THEN
  SET v_successor = IF(IS_USED_LOCK(v_wakeup_name), v_first, NULL);
END IF;
