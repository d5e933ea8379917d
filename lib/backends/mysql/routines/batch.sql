-- Applies exclusive claims and releases of many keys in one commit, including those that queue or hand off. An entry is
-- [key, owner, TTL in ms or 0 for a release, whether it queues, channel], and the entries are in key order. Returns one
-- line per entry:
--
--   g …, b …   the reply of `claim`
--   1          released
--   l          no effect, because another transaction has locked a row
--   -          no effect, because the case is unusual and needs `claim` or `release`
--
-- It never waits for an existing row, of any table, so a locked row delays only its own key. Only inserts can wait, and
-- they are in key order, so batches do not deadlock. Without `p_wakes` it neither hands off nor wakes a waiter.
--
-- It works row by row, because MySQL has no single statement that skips locked rows, writes, and returns fencing tokens.
-- A transaction driven by the client would keep its rows locked while that client is paused.
CREATE PROCEDURE IF NOT EXISTS {{batch}}(p_entries JSON, p_delay_ms BIGINT, p_wakes TINYINT)
SQL SECURITY INVOKER
BEGIN
  -- Lists in which every item ends with a space: the new holders, and the wake-up connections to interrupt.
  DECLARE v_successors, v_wakeup_names TEXT {{ascii}} DEFAULT '';
  DECLARE v_rest TEXT {{ascii}};
  DECLARE v_successor, v_wakeup_name VARCHAR(128) {{ascii}};
  DECLARE v_ignored BIGINT;
  {{begin_request}};
  BEGIN
    -- The entry.
    DECLARE v_key, v_previous_key VARCHAR(512) {{ascii}} DEFAULT '';
    DECLARE v_owner VARCHAR(128) {{ascii}};
    DECLARE v_ttl_ms, v_queue, v_accepts_handoff, v_is_new, v_has_tombstones BIGINT;
    DECLARE v_result VARCHAR(200) {{ascii}};
    -- Its lock row.
    DECLARE v_fence, v_lease_until, v_closed_until, v_is_lingering, v_is_contended BIGINT;
    DECLARE v_holder VARCHAR(128) {{ascii}};
    DECLARE v_now, v_floor, v_is_missing BIGINT DEFAULT 0;
    DECLARE entries CURSOR FOR
      SELECT e.lock_key, e.owner, e.ttl_ms, e.queue, e.channel <> '', l.fence IS NULL,
             l.fence IS NULL AND (SELECT 1 FROM {{tombstones}} AS g WHERE g.`key` = e.lock_key LIMIT 1) IS NOT NULL
        FROM JSON_TABLE(p_entries, '$[*]' COLUMNS (
               nth FOR ORDINALITY, lock_key VARCHAR(512) {{ascii}} PATH '$[0]',
               owner VARCHAR(128) {{ascii}} PATH '$[1]', ttl_ms BIGINT PATH '$[2]',
               queue INT PATH '$[3]', channel VARCHAR(64) {{ascii}} PATH '$[4]')) AS e
        LEFT JOIN {{locks}} AS l FORCE INDEX (PRIMARY) ON l.`key` = e.lock_key
       ORDER BY e.nth;
    DECLARE CONTINUE HANDLER FOR NOT FOUND SET v_is_missing = 1;

    OPEN entries;
    -- Read after the cursor has found a row missing, so that it covers the sweep that deleted the row.
    SELECT fence INTO v_floor FROM {{fence_floor}} WHERE one = 1;
    each_entry: LOOP
      SET v_is_missing = 0;
      FETCH entries INTO v_key, v_owner, v_ttl_ms, v_queue, v_accepts_handoff, v_is_new, v_has_tombstones;
      IF v_is_missing THEN
        LEAVE each_entry;
      END IF;

      apply: BEGIN
        IF v_key = v_previous_key THEN
          -- An entry does not overtake a skipped one of its key, and shares its result.
          IF v_result IN (_ascii'l', _ascii'-') THEN
            LEAVE apply;
          END IF;
        ELSEIF v_is_new THEN
          IF v_ttl_ms = 0 OR v_has_tombstones THEN
            SET v_result = _ascii'-';
            LEAVE apply;
          END IF;
          SET v_now = {{now}}, v_result = _ascii'l';
          SET v_fence = GREATEST(v_floor + 1, v_now);
          BEGIN
            {{skip_blocked_insert}}
            INSERT IGNORE INTO {{locks}} (`key`, owner, fence, lease_until, closed_until)
            VALUES (v_key, v_owner, v_fence, v_now + v_ttl_ms * 1000, v_now + (v_ttl_ms + p_delay_ms) * 1000);
            IF ROW_COUNT() = 1 THEN
              SET v_result = CONCAT(_ascii'g ', v_fence);
            END IF;
          END;
          LEAVE apply;
        END IF;

        -- A claim that does not wait is refused without the row lock, which would disturb the holder.
        IF v_ttl_ms > 0 AND NOT v_queue THEN
          CALL {{refuse_step}}(v_key, v_owner, v_result);
          IF v_result IS NOT NULL THEN
            LEAVE apply;
          END IF;
          SET v_is_missing = 0;
        END IF;

        SELECT fence, owner, lease_until, closed_until, lingers, crowded
          INTO v_fence, v_holder, v_lease_until, v_closed_until, v_is_lingering, v_is_contended
          FROM {{locks}} WHERE `key` = v_key FOR UPDATE SKIP LOCKED;
        SET v_now = {{now}};
        IF v_is_missing THEN
          SET v_result = _ascii'l';
        ELSEIF v_holder = v_owner AND NOT v_is_lingering AND v_lease_until > v_now THEN
          IF v_ttl_ms > 0 THEN
            -- The claimant has missed a handoff or a reply. This write makes the commit wait until that is durable.
            UPDATE {{locks}}
               SET lease_until = v_now + v_ttl_ms * 1000, closed_until = v_now + (v_ttl_ms + p_delay_ms) * 1000
             WHERE `key` = v_key;
            SET v_result = CONCAT(_ascii'g ', v_fence);
          ELSEIF v_is_contended AND p_wakes THEN
            CALL {{hand_off_step}}(v_key, v_owner, v_result, v_successors, v_wakeup_names);
          ELSE
            UPDATE {{locks}} SET released = owner, lease_until = 0, closed_until = 0 WHERE `key` = v_key;
            SET v_result = _ascii'1';
          END IF;
        ELSEIF v_ttl_ms = 0 THEN
          SET v_result = _ascii'-';
        ELSEIF v_closed_until <= v_now AND NOT v_is_contended THEN
          SET v_fence = GREATEST(v_fence + 1, v_now);
          UPDATE {{locks}}
             SET owner = v_owner, fence = v_fence, lingers = 0, lease_until = v_now + v_ttl_ms * 1000,
                 closed_until = v_now + (v_ttl_ms + p_delay_ms) * 1000
           WHERE `key` = v_key;
          SET v_result = CONCAT(_ascii'g ', v_fence);
        ELSE
          CALL {{queue_step}}(v_key, v_owner, v_ttl_ms, p_delay_ms, v_queue, v_accepts_handoff, v_now, v_fence,
                              v_closed_until, IF(v_is_lingering OR v_lease_until > v_now, v_holder, NULL), v_is_contended, v_result);
        END IF;
      END;
      SET v_reply = CONCAT_WS(CHAR(10 USING ascii), v_reply, v_result), v_previous_key = v_key;
    END LOOP;
    CLOSE entries;
  END;

  -- Commits as `commit_handoff` does, and then wakes each process once.
  IF v_wakeup_names <> _ascii'' THEN
    SET v_rest = v_successors;
    WHILE v_rest <> _ascii'' DO
      SET v_successor = SUBSTRING_INDEX(v_rest, _ascii' ', 1), v_rest = SUBSTRING(v_rest, LENGTH(v_successor) + 2);
      SET v_ignored = GET_LOCK({{commit_lock_name(v_successor)}}, 0);
    END WHILE;
    {{commit}};
    SET v_rest = v_successors;
    WHILE v_rest <> _ascii'' DO
      SET v_successor = SUBSTRING_INDEX(v_rest, _ascii' ', 1), v_rest = SUBSTRING(v_rest, LENGTH(v_successor) + 2);
      SET v_ignored = RELEASE_LOCK({{commit_lock_name(v_successor)}});
    END WHILE;
    SET v_rest = v_wakeup_names;
    WHILE v_rest <> _ascii'' DO
      SET v_wakeup_name = SUBSTRING_INDEX(v_rest, _ascii' ', 1), v_rest = SUBSTRING(v_rest, LENGTH(v_wakeup_name) + 2);
      {{interrupt_sleep}};
    END WHILE;
  END IF;
  {{end_request}};
END;
