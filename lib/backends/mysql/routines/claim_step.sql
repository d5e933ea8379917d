-- Grants a claim that is compatible with all holders and all earlier waiters, so that a later arrival never delays a
-- waiter and readers do not wait for each other. Runs in its caller's transaction, and is idempotent. The reply is:
--
--   g FENCE             granted, with this fencing token
--   b MS AHEAD HOLDER   busy for up to MS, behind AHEAD waiters; HOLDER may be empty
--   w MS AHEAD HOLDER   the same, but a guarded transaction is in the way
--   x                   rejected, because the owner was abandoned
CREATE PROCEDURE IF NOT EXISTS {{claim_step}}(
  {{claim_parameters}},
  OUT p_reply MEDIUMTEXT CHARACTER SET ascii
) SQL SECURITY INVOKER
step: BEGIN
  -- The lock row.
  DECLARE v_fence, v_lease_until, v_closed_until BIGINT;
  DECLARE v_owner VARCHAR(128) {{ascii}};
  DECLARE v_is_lingering, v_is_contended TINYINT;
  -- The claimant's own row among the shared holders, and its queue entry.
  DECLARE v_own_fence, v_own_lease_until, v_own_closed_until, v_ticket BIGINT;
  DECLARE v_own_is_lingering TINYINT;
  -- The summary of the shared holders.
  DECLARE v_holders, v_taken, v_counted_at BIGINT DEFAULT 0;
  DECLARE v_mode CHAR(1) {{ascii}};
  DECLARE v_permits INT;
  -- The waiters ahead of the claimant.
  DECLARE v_ahead, v_ahead_taken BIGINT DEFAULT 0;
  DECLARE v_ahead_permits INT DEFAULT 2147483647;
  DECLARE v_ahead_has_same_mode TINYINT DEFAULT 1;
  DECLARE v_now, v_new_lease_until, v_new_closed_until, v_busy_until BIGINT;
  DECLARE v_floor BIGINT DEFAULT 0;
  DECLARE v_blocker VARCHAR(128) {{ascii}};
  DECLARE v_is_guarded, v_fits_holders TINYINT;

  -- A claim that does not wait is refused without the row lock, which the holder's guarded transaction may have.
  IF NOT p_queue THEN
    CALL {{refuse_step}}(p_key, p_owner, p_reply);
    IF p_reply IS NOT NULL THEN
      LEAVE step;
    END IF;
  END IF;

  -- Lock the row. Wait for another request that has it, but not for a guarded transaction.
  SELECT fence, owner, lease_until, closed_until, lingers, crowded
    INTO v_fence, v_owner, v_lease_until, v_closed_until, v_is_lingering, v_is_contended
    FROM {{locks}} WHERE `key` = p_key FOR UPDATE SKIP LOCKED;
  IF v_fence IS NULL THEN
    SELECT owner, closed_until, lingers INTO v_owner, v_closed_until, v_is_lingering FROM {{locks}} WHERE `key` = p_key;
    -- A guard can be suspected wrongly, so it refuses a single attempt only if the row names a holder.
    IF v_closed_until IS NOT NULL AND NOT (v_owner <=> p_owner)
       AND (p_queue OR (v_closed_until > 0 AND NOT v_is_lingering)) THEN
      CALL {{is_guarded}}(p_key, v_owner, v_is_guarded);
    END IF;
    IF v_is_guarded THEN
      SET v_now = {{now}};
      UPDATE {{waiters}} SET seen_at = v_now WHERE `key` = p_key AND owner = p_owner AND {{is_alive(seen_at, v_now)}};
      SELECT COUNT(*) INTO v_ahead FROM {{waiters}} WHERE `key` = p_key AND owner <> p_owner AND {{is_alive(seen_at, v_now)}};
      SET p_reply = CONCAT('w ', GREATEST(0, v_closed_until - v_now) / 1000, ' ', v_ahead, ' ',
                           IF(v_closed_until > v_now, v_owner, ''));
      LEAVE step;
    END IF;
    IF v_closed_until IS NOT NULL THEN
      SELECT fence, owner, lease_until, closed_until, lingers, crowded
        INTO v_fence, v_owner, v_lease_until, v_closed_until, v_is_lingering, v_is_contended
        FROM {{locks}} WHERE `key` = p_key FOR UPDATE;
    END IF;
  END IF;

  -- Create a missing row. The reads are separate statements, because under `innodb_snapshot_isolation` MariaDB rejects
  -- one that reads and then locks a row changed in between.
  IF v_fence IS NULL THEN
    SELECT fence INTO v_floor FROM {{fence_floor}} WHERE one = 1;
    SELECT EXISTS (SELECT 1 FROM {{tombstones}} AS g WHERE g.`key` = p_key) INTO v_is_contended;
    INSERT INTO {{locks}} (`key`, fence, crowded) VALUES (p_key, v_floor, v_is_contended)
    ON DUPLICATE KEY UPDATE lingers = lingers;
    SELECT fence, owner, lease_until, closed_until, lingers, crowded
      INTO v_fence, v_owner, v_lease_until, v_closed_until, v_is_lingering, v_is_contended
      FROM {{locks}} WHERE `key` = p_key FOR UPDATE;
  END IF;
  IF v_is_contended AND EXISTS (SELECT 1 FROM {{tombstones}} WHERE `key` = p_key AND owner = p_owner) THEN
    SET p_reply = 'x';
    LEAVE step;
  END IF;

  -- A claimant that already holds the lock gets the same fencing token and a new lease.
  SET v_now = {{now}};
  SET v_new_lease_until = v_now + p_ttl_ms * 1000, v_new_closed_until = v_now + (p_ttl_ms + p_delay_ms) * 1000;
  IF v_owner = p_owner AND v_is_lingering = 0 AND v_lease_until > v_now THEN
    UPDATE {{locks}} SET lease_until = v_new_lease_until, closed_until = v_new_closed_until WHERE `key` = p_key;
    SET p_reply = CONCAT('g ', v_fence);
    LEAVE step;
  END IF;

  -- Only a contended key has shared holders or waiters.
  IF v_is_contended THEN
    DELETE FROM {{waiters}} WHERE `key` = p_key AND NOT {{is_alive(seen_at, v_now)}};
    SELECT fence, lease_until, closed_until, lingers
      INTO v_own_fence, v_own_lease_until, v_own_closed_until, v_own_is_lingering
      FROM {{holders}} WHERE `key` = p_key AND owner = p_owner FOR UPDATE;
    IF v_own_is_lingering = 0 AND v_own_lease_until > v_now THEN
      UPDATE {{holders}} SET lease_until = v_new_lease_until, closed_until = v_new_closed_until
       WHERE `key` = p_key AND owner = p_owner;
      SET p_reply = CONCAT('g ', v_own_fence);
      LEAVE step;
    ELSEIF v_own_closed_until <= v_now THEN
      -- Its own row has expired. Discarding the summary forces the recount that deletes it.
      SET v_own_closed_until = NULL, v_owner = NULL;
    END IF;
    SELECT ticket INTO v_ticket FROM {{waiters}} WHERE `key` = p_key AND owner = p_owner;
    CALL {{count_holders}}(p_key, v_owner, p_mode, p_take, p_permits, v_holders, v_mode, v_taken, v_permits, v_counted_at);
    SELECT COUNT(*), COALESCE(MIN(mode = p_mode), 1), COALESCE(SUM(take), 0), COALESCE(MIN(permits), v_ahead_permits)
      INTO v_ahead, v_ahead_has_same_mode, v_ahead_taken, v_ahead_permits
      FROM {{waiters}} WHERE `key` = p_key AND (v_ticket IS NULL OR ticket < v_ticket);
  END IF;

  -- Grant the lock if the claim fits beside the holders, and beside all waiters ahead of it.
  SET v_fits_holders = v_closed_until <= v_now AND v_own_closed_until IS NULL
    AND (v_holders = 0 OR (p_mode <> 'e' AND v_mode = p_mode))
    AND (p_mode <> 'p' OR v_taken + p_take <= LEAST(p_permits, COALESCE(v_permits, p_permits)));
  IF v_fits_holders AND (v_ahead = 0 OR (p_mode <> 'e' AND v_ahead_has_same_mode AND (p_mode <> 'p'
      OR v_taken + v_ahead_taken + p_take <= LEAST(p_permits, COALESCE(v_permits, p_permits), v_ahead_permits)))) THEN
    IF v_ticket IS NOT NULL THEN
      DELETE FROM {{waiters}} WHERE `key` = p_key AND owner = p_owner;
    END IF;
    SET v_fence = GREATEST(v_fence + 1, v_now);
    IF p_mode = 'e' THEN
      IF v_is_contended THEN
        SELECT {{has_waiters_or_tombstones}} INTO v_is_contended;
      END IF;
      UPDATE {{locks}}
         SET owner = p_owner, fence = v_fence, lingers = 0, lease_until = v_new_lease_until,
             closed_until = v_new_closed_until, crowded = v_is_contended
       WHERE `key` = p_key;
    ELSE
      -- `count_holders` describes the summary.
      UPDATE {{locks}}
         SET owner = CONCAT_WS(' ', '{{summary_prefix}}', p_mode, LEAST(p_permits, COALESCE(v_permits, p_permits)),
               v_taken + p_take, v_holders + 1, IF(v_holders = 0 OR v_permits = p_permits, v_counted_at, 0)),
             fence = v_fence, lease_until = 0, closed_until = 0, crowded = 1
       WHERE `key` = p_key;
      INSERT INTO {{holders}} (`key`, owner, mode, take, permits, fence, lease_until, closed_until)
      VALUES (p_key, p_owner, p_mode, p_take, p_permits, v_fence, v_new_lease_until, v_new_closed_until);
    END IF;
    SET p_reply = CONCAT('g ', v_fence);
    LEAVE step;
  END IF;

  -- Refuse it: refresh or create its queue entry, and report how long it may have to wait.
  IF p_queue AND v_ticket IS NOT NULL THEN
    UPDATE {{waiters}} SET seen_at = v_now WHERE `key` = p_key AND owner = p_owner;
  ELSEIF p_queue THEN
    {{enqueue}};
    IF NOT v_is_contended THEN
      UPDATE {{locks}} SET crowded = 1 WHERE `key` = p_key;
    END IF;
  END IF;
  IF v_own_closed_until IS NOT NULL THEN
    -- Its own earlier lease lingers, or is in its lock delay.
    SET v_busy_until = v_own_closed_until;
  ELSEIF v_closed_until > v_now THEN
    SET v_busy_until = v_closed_until;
    IF v_is_lingering OR v_lease_until > v_now THEN
      SET v_blocker = v_owner;
    END IF;
  ELSEIF v_fits_holders THEN
    -- Only waiters are in the way, at most until the first one's entry expires.
    SELECT seen_at + {{waiter_ttl}} INTO v_busy_until FROM {{waiters}} WHERE `key` = p_key ORDER BY ticket LIMIT 1;
  ELSEIF v_holders > {{recount_threshold}} THEN
    -- There are too many holders to read, so any one represents them.
    SELECT closed_until, IF(lingers OR lease_until > v_now, owner, NULL) INTO v_busy_until, v_blocker
      FROM {{holders}} WHERE `key` = p_key AND closed_until > v_now LIMIT 1;
  ELSE
    -- The first lease to end may free enough permits. Another mode waits for the last.
    SELECT IF(v_mode = p_mode, MIN(closed_until), MAX(closed_until)) INTO v_busy_until FROM {{holders}} WHERE `key` = p_key;
    SELECT owner INTO v_blocker FROM {{holders}}
     WHERE `key` = p_key AND (lingers OR lease_until > v_now) ORDER BY fence LIMIT 1;
  END IF;
  -- A holder outlasts its lease only while a guarded transaction has locked its row.
  SET p_reply = CONCAT(IF(v_busy_until <= v_now, 'w ', 'b '), GREATEST(0, v_busy_until - v_now) / 1000, ' ', v_ahead, ' ',
                       COALESCE(v_blocker, ''));
END;
