-- The part of `batch` for a claim of a key that is closed or contended: grants the lock if it is free and
-- nobody is ahead, and otherwise creates or refreshes the queue entry. The caller has locked the lock row and passes its
-- columns; `p_holder` is NULL during a lock delay.
CREATE PROCEDURE IF NOT EXISTS {{queue_step}}(
  p_key VARCHAR(512) {{ascii}}, p_owner VARCHAR(128) {{ascii}},
  p_ttl_ms BIGINT, p_delay_ms BIGINT, p_queue TINYINT, p_accepts_handoff TINYINT, p_now BIGINT,
  p_fence BIGINT, p_closed_until BIGINT, p_holder VARCHAR(128) {{ascii}}, p_is_contended TINYINT,
  OUT p_reply VARCHAR(200) {{ascii}}
) SQL SECURITY INVOKER
step: BEGIN
  DECLARE v_now BIGINT DEFAULT p_now;
  DECLARE v_waiters, v_ahead BIGINT DEFAULT 0;
  DECLARE v_first_ticket, v_ticket, v_locked_ticket, v_oldest_heartbeat, v_are_alive, v_is_unusual BIGINT;

  IF p_is_contended THEN
    SELECT COUNT(*), MIN(ticket), MIN(IF(owner = p_owner, ticket, NULL)), MIN(seen_at), MIN({{is_alive(seen_at, v_now)}})
      INTO v_waiters, v_first_ticket, v_ticket, v_oldest_heartbeat, v_are_alive FROM {{waiters}} WHERE `key` = p_key;
    SELECT EXISTS (SELECT 1 FROM {{tombstones}} WHERE `key` = p_key AND owner = p_owner)
        OR EXISTS (SELECT 1 FROM {{holders}} WHERE `key` = p_key) INTO v_is_unusual;
    IF v_is_unusual OR NOT v_are_alive THEN
      SET p_reply = _ascii'-';
      LEAVE step;
    END IF;
    IF v_ticket IS NULL THEN
      SET v_ahead = v_waiters;
    ELSE
      -- The heartbeat of an older release waits for the entries of many keys in any order, so waiting could deadlock.
      SELECT ticket INTO v_locked_ticket FROM {{waiters}} WHERE `key` = p_key AND owner = p_owner FOR UPDATE SKIP LOCKED;
      IF v_locked_ticket IS NULL THEN
        SET p_reply = _ascii'l';
        LEAVE step;
      ELSEIF v_ticket > v_first_ticket THEN
        SELECT COUNT(*) INTO v_ahead FROM {{waiters}} WHERE `key` = p_key AND ticket < v_ticket;
      END IF;
    END IF;
  END IF;

  IF p_closed_until <= v_now AND v_ahead = 0 THEN
    IF v_ticket IS NOT NULL THEN
      DELETE FROM {{waiters}} WHERE `key` = p_key AND owner = p_owner;
    END IF;
    UPDATE {{locks}}
       SET owner = p_owner, fence = GREATEST(p_fence + 1, v_now), lingers = 0, lease_until = v_now + p_ttl_ms * 1000,
           closed_until = v_now + (p_ttl_ms + p_delay_ms) * 1000,
           crowded = v_waiters > 1 OR {{has_tombstones}}
     WHERE `key` = p_key;
    SET p_reply = CONCAT(_ascii'g ', GREATEST(p_fence + 1, v_now));
    LEAVE step;
  END IF;

  IF p_queue AND v_ticket IS NOT NULL THEN
    UPDATE {{waiters}} SET seen_at = v_now WHERE `key` = p_key AND owner = p_owner;
  ELSEIF p_queue THEN
    SET p_reply = _ascii'l';
    BEGIN
      {{skip_blocked_insert}}
      -- `enqueue` explains the negated TTL.
      INSERT INTO {{waiters}} (`key`, owner, mode, take, permits, seen_at)
      VALUES (p_key, p_owner, _ascii'e', IF(p_accepts_handoff, -p_ttl_ms, 1), 1, v_now);
      SET p_reply = NULL;
    END;
    IF p_reply IS NOT NULL THEN
      LEAVE step;
    ELSEIF NOT p_is_contended THEN
      UPDATE {{locks}} SET crowded = 1 WHERE `key` = p_key;
    END IF;
  END IF;
  IF p_closed_until > v_now THEN
    SET p_reply = CONCAT_WS(_ascii' ', _ascii'b', (p_closed_until - v_now) / 1000, v_ahead, COALESCE(p_holder, _ascii''));
  ELSE
    -- Only waiters are in the way, at most until an entry expires.
    SET p_reply = CONCAT_WS(_ascii' ', _ascii'b', (v_oldest_heartbeat + {{waiter_ttl}} - v_now) / 1000, v_ahead, _ascii'');
  END IF;
END;
