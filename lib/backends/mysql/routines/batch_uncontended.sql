-- Acquires and releases many uncontended exclusive locks in one commit. The entries have distinct keys, in order, and a
-- TTL of 0 marks a release. Returns KEY=FENCE for each entry that it has applied; the client sends the others singly.
-- It serves the public `tryBatch`, which a wrapped backend uses in place of `batch`.
CREATE PROCEDURE IF NOT EXISTS {{batch_uncontended}}(p_entries JSON, p_delay_ms BIGINT)
SQL SECURITY INVOKER
BEGIN
  {{begin_request}};
  BEGIN
    DECLARE v_now BIGINT DEFAULT {{now}};
    DECLARE v_floor, v_ttl_ms, v_fence, v_is_new, v_is_inserted, v_is_missing BIGINT DEFAULT 0;
    DECLARE v_key VARCHAR(512) {{ascii}};
    DECLARE v_owner VARCHAR(128) {{ascii}};
    -- Preselects entries without locking, so that other holders' renewals are not disturbed.
    DECLARE candidates CURSOR FOR
      SELECT e.lock_key, e.owner, e.ttl_ms, l.fence IS NULL FROM {{entries}} AS e
        LEFT JOIN {{locks}} AS l FORCE INDEX (PRIMARY) ON l.`key` = e.lock_key
       WHERE IF(l.fence IS NULL,
               e.ttl_ms > 0 AND (SELECT 1 FROM {{tombstones}} AS g WHERE g.`key` = e.lock_key LIMIT 1) IS NULL,
               {{batch_applies(e.owner, e.ttl_ms)}})
       ORDER BY e.nth;
    DECLARE CONTINUE HANDLER FOR NOT FOUND SET v_is_missing = 1;

    OPEN candidates;
    -- Read after the cursor has found a row missing, so that it covers the sweep that deleted the row.
    SELECT fence INTO v_floor FROM {{fence_floor}} WHERE one = 1;
    each_entry: LOOP
      SET v_is_missing = 0;
      FETCH candidates INTO v_key, v_owner, v_ttl_ms, v_is_new;
      IF v_is_missing THEN
        LEAVE each_entry;
      ELSEIF v_is_new THEN
        SET v_fence = GREATEST(v_floor + 1, v_now), v_is_inserted = 0;
        BEGIN
          {{skip_blocked_insert}}
          INSERT IGNORE INTO {{locks}} (`key`, owner, fence, lease_until, closed_until)
          VALUES (v_key, v_owner, v_fence, v_now + v_ttl_ms * 1000, v_now + (v_ttl_ms + p_delay_ms) * 1000);
          SET v_is_inserted = ROW_COUNT() = 1;
        END;
        IF NOT v_is_inserted THEN
          ITERATE each_entry;
        END IF;
      ELSE
        SELECT GREATEST(l.fence + 1, v_now) INTO v_fence FROM {{locks}} AS l
         WHERE l.`key` = v_key AND {{batch_applies(v_owner, v_ttl_ms)}}
           FOR UPDATE SKIP LOCKED;
        IF v_is_missing THEN
          ITERATE each_entry;
        ELSEIF v_ttl_ms > 0 THEN
          UPDATE {{locks}}
             SET owner = v_owner, fence = v_fence, lingers = 0, lease_until = v_now + v_ttl_ms * 1000,
                 closed_until = v_now + (v_ttl_ms + p_delay_ms) * 1000
           WHERE `key` = v_key;
        ELSE
          UPDATE {{locks}} SET owner = NULL, lease_until = 0, closed_until = 0, released = v_owner WHERE `key` = v_key;
        END IF;
      END IF;
      SET v_reply = CONCAT_WS(_ascii' ', v_reply, CONCAT(v_key, _ascii'=', v_fence));
    END LOOP;
    CLOSE candidates;
  END;
  {{end_request}};
END;
