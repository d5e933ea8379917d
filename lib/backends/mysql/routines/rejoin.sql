-- The fast path of `pass` for an exclusive lock with waiters: releases it to the first one, and appends the same
-- process's next caller to the wait queue. Replies as `pass`, to which it delegates all other cases. See also `leave`.
CREATE PROCEDURE IF NOT EXISTS {{rejoin}}(
  p_holder VARCHAR(128) {{ascii}},
  {{claim_parameters}}
) SQL SECURITY INVOKER
BEGIN
  DECLARE v_now BIGINT DEFAULT {{now}};
  DECLARE v_waiters, v_oldest_heartbeat, v_is_simple, v_ttl_ms, v_lease_until, v_ignored BIGINT;
  DECLARE v_first, v_successor, v_wakeup_name VARCHAR(160) {{ascii}};
  DECLARE v_caller VARCHAR(128) {{ascii}} DEFAULT p_owner;
  DECLARE EXIT HANDLER FOR SQLEXCEPTION BEGIN {{rollback}}; RESIGNAL; END;

  SET TRANSACTION ISOLATION LEVEL READ COMMITTED;
  START TRANSACTION;
  IF p_mode = _ascii'e' AND p_queue THEN
    {{read_queue}};
  END IF;
  IF v_successor IS NOT NULL THEN
    {{hand_off}};
  ELSEIF v_is_simple THEN
    UPDATE {{locks}} SET released = owner, lease_until = 0, closed_until = 0
     WHERE `key` = p_key AND owner = p_holder AND crowded AND NOT lingers AND lease_until > v_now;
    SET v_is_simple = ROW_COUNT() = 1;
  END IF;

  -- Checks for a tombstone in a fraction of the time of a SELECT. If there is one, this is rolled back.
  DELETE FROM {{tombstones}} WHERE `key` = p_key AND owner = p_owner;
  IF v_is_simple AND ROW_COUNT() = 0 THEN
    {{enqueue}};
    IF v_successor IS NULL THEN
      {{commit}};
      {{interrupt_sleep}};
      SELECT CONCAT('1 b ', (v_oldest_heartbeat + {{waiter_ttl}} - v_now) / 1000, ' ', v_waiters, ' ') AS reply;
    ELSE
      {{commit_handoff}};
      {{interrupt_sleep}};
      SELECT CONCAT_WS(_ascii' ', _ascii'1 b', v_ttl_ms, v_waiters - 1, v_successor) AS reply;
    END IF;
  ELSE
    {{rollback}};
    CALL {{pass}}(p_holder, {{claim_arguments}});
    -- The request is committed, so the call must not fail.
    BEGIN
      DECLARE CONTINUE HANDLER FOR SQLEXCEPTION BEGIN END;
      CALL {{wake}}(p_key);
    END;
  END IF;
END;
