-- Summarizes the shared and semaphore holders of a key, optionally for a claim. The lock row must be locked.
--
-- The `owner` column of that row caches the result as '+ MODE PERMITS TAKEN HOLDERS COUNTED_AT', which the caller passes
-- as `p_summary`. Holders may have expired since, but every new one is added, so it never undercounts. COUNTED_AT is 0
-- if the holders disagree on the permits, which disables the cache.
CREATE PROCEDURE IF NOT EXISTS {{count_holders}}(
  p_key VARCHAR(512) {{ascii}}, p_summary VARCHAR(128) {{ascii}},
  p_claim_mode CHAR(1) {{ascii}}, p_claim_take INT, p_claim_permits INT,
  OUT p_holders BIGINT, OUT p_mode CHAR(1) {{ascii}}, OUT p_taken BIGINT, OUT p_permits INT,
  OUT p_counted_at BIGINT
) SQL SECURITY INVOKER
step: BEGIN
  DECLARE v_now BIGINT DEFAULT {{now}};
  DECLARE v_after VARCHAR(128) {{ascii}} DEFAULT '';
  DECLARE v_expired, v_locked VARCHAR(128) {{ascii}};
  DECLARE v_max_permits INT;
  DECLARE v_had_many TINYINT DEFAULT 0;

  -- The summary of many holders is trusted for a time per holder: longer if it admits the claim than if it refuses it.
  IF p_summary LIKE '{{summary_prefix}} %' THEN
    SET p_mode = {{word(p_summary, 2)}},
        p_permits = {{word(p_summary, 3)}},
        p_taken = {{word(p_summary, 4)}},
        p_holders = {{word(p_summary, 5)}},
        p_counted_at = {{word(p_summary, 6)}};
    SET v_had_many = p_holders > {{recount_threshold}};
    IF v_had_many AND v_now - p_counted_at BETWEEN 0 AND p_holders * IF(
         p_claim_mode IS NULL
           OR (p_mode = p_claim_mode AND (p_mode <> 'p' OR p_taken + p_claim_take <= LEAST(p_permits, p_claim_permits))),
         {{admits_us}}, {{refuses_us}}) THEN
      LEAVE step;
    END IF;
  END IF;

  -- Expired holders are deleted one by one after a non-locking read: a searching DELETE would wait for live rows, which
  -- a guarded transaction may have locked.
  REPEAT
    SET v_expired = NULL, v_locked = NULL;
    SELECT owner INTO v_expired FROM {{holders}}
     WHERE `key` = p_key AND owner > v_after AND closed_until <= v_now ORDER BY owner LIMIT 1;
    IF v_expired IS NOT NULL THEN
      SELECT owner INTO v_locked FROM {{holders}}
       WHERE `key` = p_key AND owner = v_expired AND closed_until <= v_now FOR UPDATE SKIP LOCKED;
      DELETE FROM {{holders}} WHERE `key` = p_key AND owner = v_locked;
      SET v_after = v_expired;
    END IF;
  UNTIL v_expired IS NULL END REPEAT;

  SELECT COUNT(*), MIN(mode), COALESCE(SUM(take), 0), MIN(permits), MAX(permits)
    INTO p_holders, p_mode, p_taken, p_permits, v_max_permits FROM {{holders}} WHERE `key` = p_key;
  SET p_counted_at = IF(p_holders = 0 OR p_permits = v_max_permits, v_now, 0);
  IF p_holders > {{recount_threshold}} OR (v_had_many AND p_holders > 0) THEN
    UPDATE {{locks}} SET owner = CONCAT_WS(' ', '{{summary_prefix}}', p_mode, p_permits, p_taken, p_holders, p_counted_at)
     WHERE `key` = p_key;
  END IF;
END;
