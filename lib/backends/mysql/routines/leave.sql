-- The fast path of `release` for an exclusive lock with waiters: hands it to the first one, or else frees it and wakes
-- that waiter. Returns whether the key may have had waiters, or '' if nothing changed and `release` must decide.
--
-- `leave`, `enter` and `rejoin` need a session with autocommit and a row lock timeout. They read the clock before they
-- lock the row, which can only shorten a lease.
CREATE PROCEDURE IF NOT EXISTS {{leave}}(p_key VARCHAR(512) {{ascii}}, p_holder VARCHAR(128) {{ascii}})
SQL SECURITY INVOKER
BEGIN
  DECLARE v_now BIGINT DEFAULT {{now}};
  DECLARE v_waiters, v_oldest_heartbeat, v_is_simple, v_ttl_ms, v_lease_until, v_ignored BIGINT;
  DECLARE v_first, v_successor, v_wakeup_name VARCHAR(160) {{ascii}};
  DECLARE v_caller VARCHAR(128) {{ascii}} DEFAULT p_holder;
  DECLARE v_reply VARCHAR(1) CHARACTER SET ascii DEFAULT '';
  DECLARE EXIT HANDLER FOR SQLEXCEPTION BEGIN {{rollback}}; RESIGNAL; END;

  SET TRANSACTION ISOLATION LEVEL READ COMMITTED;
  START TRANSACTION;
  {{read_queue}};
  IF v_successor IS NOT NULL THEN
    {{hand_off}};
  END IF;

  IF v_successor IS NOT NULL AND v_is_simple THEN
    IF v_waiters = 1 THEN
      UPDATE {{locks}} SET crowded = {{has_waiters_or_tombstones}}
       WHERE `key` = p_key;
    END IF;
    {{commit_handoff}};
    {{interrupt_sleep}};
    SET v_reply = '1';
  ELSE
    {{rollback}};
    UPDATE {{locks}} SET {{fast_release(p_key, p_holder)}};
    IF ROW_COUNT() = 1 THEN
      SET v_reply = IF(LAST_INSERT_ID(), '1', '0');
    END IF;
    IF v_reply = '1' THEN
      -- The release is committed, so the call must not fail.
      BEGIN
        DECLARE EXIT HANDLER FOR SQLEXCEPTION BEGIN END;
        CALL {{wake}}(p_key);
      END;
    END IF;
  END IF;
  SELECT v_reply AS reply;
END;
