-- The part of `batch` for the release of a contended key: hands the lock to the first waiter, or else frees
-- it. The caller has locked the lock row and checked the lease. After its commit it wakes `p_wakeup_names`.
CREATE PROCEDURE IF NOT EXISTS {{hand_off_step}}(
  p_key VARCHAR(512) {{ascii}}, p_holder VARCHAR(128) {{ascii}},
  OUT p_reply VARCHAR(200) {{ascii}},
  INOUT p_successors TEXT {{ascii}}, INOUT p_wakeup_names TEXT {{ascii}}
) SQL SECURITY INVOKER
step: BEGIN
  DECLARE v_now BIGINT DEFAULT {{now}};
  DECLARE v_waiters, v_oldest_heartbeat, v_is_simple, v_ttl_ms, v_locked_ticket BIGINT;
  DECLARE v_first, v_successor, v_wakeup_name VARCHAR(160) {{ascii}};
  DECLARE v_caller VARCHAR(128) {{ascii}} DEFAULT p_holder;

  {{read_queue}};
  IF NOT v_is_simple THEN
    SET p_reply = _ascii'-';
    LEAVE step;
  END IF;

  -- If a heartbeat or `abandon` has locked the entry, the lock is only freed.
  IF v_successor IS NOT NULL THEN
    SELECT ticket INTO v_locked_ticket FROM {{waiters}} WHERE `key` = p_key AND owner = v_successor FOR UPDATE SKIP LOCKED;
  END IF;
  IF v_locked_ticket IS NULL THEN
    UPDATE {{locks}} SET released = owner, lease_until = 0, closed_until = 0 WHERE `key` = p_key;
  ELSE
    -- Read with the entry locked, so that the lease starts later than the heartbeat from which its waiter measures it.
    SET v_now = {{now}};
    DELETE FROM {{waiters}} WHERE `key` = p_key AND owner = v_successor;
    UPDATE {{locks}}
       SET released = owner, owner = v_successor, fence = GREATEST(fence + 1, v_now),
           lease_until = v_now + v_ttl_ms * 1000, closed_until = v_now + v_ttl_ms * 1000,
           crowded = v_waiters > 1 OR {{has_tombstones}}
     WHERE `key` = p_key;
    SET p_successors = CONCAT(p_successors, v_successor, _ascii' ');
  END IF;
  IF v_waiters > 0 AND LOCATE(CONCAT(v_wakeup_name, _ascii' '), p_wakeup_names) = 0 THEN
    SET p_wakeup_names = CONCAT(p_wakeup_names, v_wakeup_name, _ascii' ');
  END IF;
  SET p_reply = _ascii'1';
END;
