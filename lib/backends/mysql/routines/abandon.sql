-- Removes an owner's queue entry and lease, and leaves a tombstone that rejects its late claims for `p_tombstone_ms`.
-- Returns 1, or 0 if a guard kept it from locking the row, in which case a late claim could overlook the tombstone.
CREATE PROCEDURE IF NOT EXISTS {{abandon}}(
  p_key VARCHAR(512) {{ascii}}, p_owner VARCHAR(128) {{ascii}}, p_tombstone_ms BIGINT
) SQL SECURITY INVOKER
BEGIN
  DECLARE v_now, v_fence BIGINT;
  DECLARE v_owner VARCHAR(128) {{ascii}};
  DECLARE v_floor BIGINT DEFAULT 0;
  DECLARE v_take INT;
  DECLARE v_skips_row TINYINT DEFAULT 0;
  {{begin_request}};

  -- It waits for a guarded row only if the owner holds the lock.
  SELECT fence INTO v_fence FROM {{locks}} WHERE `key` = p_key FOR UPDATE SKIP LOCKED;
  IF v_fence IS NULL THEN
    SELECT owner INTO v_owner FROM {{locks}} WHERE `key` = p_key;
    CALL {{is_guarded}}(p_key, v_owner, v_skips_row);
  END IF;
  IF v_skips_row THEN
    -- The queue entry goes first, so that no handoff can follow the check.
    DELETE FROM {{waiters}} WHERE `key` = p_key AND owner = p_owner;
    SELECT COUNT(*) = 0 INTO v_skips_row FROM (
      SELECT 1 FROM {{locks}} WHERE `key` = p_key AND owner = p_owner
      UNION ALL SELECT 1 FROM {{holders}} WHERE `key` = p_key AND owner = p_owner) AS own;
  END IF;

  -- The row is created if necessary, so that a claim in flight waits for it and then sees the tombstone.
  IF NOT v_skips_row THEN
    SELECT fence INTO v_floor FROM {{fence_floor}} WHERE one = 1;
    INSERT INTO {{locks}} (`key`, fence) VALUES (p_key, v_floor) ON DUPLICATE KEY UPDATE lingers = lingers;
  END IF;
  SET v_now = {{now}};
  INSERT INTO {{tombstones}} (`key`, owner, until) VALUES (p_key, p_owner, v_now + p_tombstone_ms * 1000)
  ON DUPLICATE KEY UPDATE until = v_now + p_tombstone_ms * 1000;

  IF NOT v_skips_row THEN
    UPDATE {{locks}} SET owner = NULL, lease_until = 0, closed_until = 0
     WHERE `key` = p_key AND owner = p_owner AND lingers = 0 AND lease_until > v_now;
    SELECT take INTO v_take FROM {{holders}}
     WHERE `key` = p_key AND owner = p_owner AND lingers = 0 AND lease_until > v_now FOR UPDATE;
    IF v_take IS NOT NULL THEN
      DELETE FROM {{holders}} WHERE `key` = p_key AND owner = p_owner;
      UPDATE {{locks}} SET owner = {{summary_without_holder}}
       WHERE `key` = p_key;
    END IF;
    DELETE FROM {{waiters}} WHERE `key` = p_key AND owner = p_owner;
    CALL {{clean_up}}(p_key);
  END IF;
  SET v_reply = IF(v_skips_row, '0', '1');
  {{end_request}};
END;
