-- Ends a lease, but keeps the key closed for `p_linger_ms`. Runs in its caller's transaction. The reply is 1 if the
-- lease is released, also by an earlier attempt, and 0 if the owner held nothing.
CREATE PROCEDURE IF NOT EXISTS {{release_step}}(
  p_key VARCHAR(512) {{ascii}}, p_owner VARCHAR(128) {{ascii}}, p_linger_ms BIGINT,
  OUT p_reply MEDIUMTEXT CHARACTER SET ascii
) SQL SECURITY INVOKER
step: BEGIN
  -- The lock row.
  DECLARE v_owner, v_last_released VARCHAR(128) {{ascii}};
  DECLARE v_lease_until BIGINT;
  DECLARE v_is_lingering, v_is_contended TINYINT;
  -- The owner's row among the shared holders.
  DECLARE v_own_lease_until BIGINT;
  DECLARE v_own_is_lingering TINYINT;
  DECLARE v_take INT;
  DECLARE v_now, v_linger_until BIGINT;

  SELECT owner, released, lease_until, lingers, crowded
    INTO v_owner, v_last_released, v_lease_until, v_is_lingering, v_is_contended
    FROM {{locks}} WHERE `key` = p_key FOR UPDATE;
  SET v_now = {{now}}, p_reply = '1';
  SET v_linger_until = v_now + p_linger_ms * 1000;

  IF v_owner = p_owner AND v_lease_until > v_now THEN
    IF v_is_lingering THEN
      LEAVE step;
    ELSEIF p_linger_ms > 0 THEN
      UPDATE {{locks}} SET lingers = 1, lease_until = v_linger_until, closed_until = v_linger_until, released = p_owner
       WHERE `key` = p_key;
      LEAVE step;
    END IF;
    UPDATE {{locks}} SET owner = NULL, lease_until = 0, closed_until = 0, released = p_owner WHERE `key` = p_key;
    IF NOT v_is_contended THEN
      LEAVE step;
    END IF;
  ELSE
    IF v_is_contended THEN
      SELECT lease_until, lingers, take INTO v_own_lease_until, v_own_is_lingering, v_take
        FROM {{holders}} WHERE `key` = p_key AND owner = p_owner FOR UPDATE;
    END IF;
    IF v_own_lease_until IS NULL OR v_own_lease_until <= v_now THEN
      -- A release on the fast path leaves its owner in the row.
      SET p_reply = IF(v_last_released <=> p_owner OR (v_owner <=> p_owner AND v_lease_until = 0), '1', '0');
      LEAVE step;
    ELSEIF v_own_is_lingering THEN
      LEAVE step;
    ELSEIF p_linger_ms > 0 THEN
      UPDATE {{holders}} SET lingers = 1, lease_until = v_linger_until, closed_until = v_linger_until
       WHERE `key` = p_key AND owner = p_owner;
      LEAVE step;
    END IF;
    DELETE FROM {{holders}} WHERE `key` = p_key AND owner = p_owner;
    UPDATE {{locks}} SET released = p_owner, owner = {{summary_without_holder}}
     WHERE `key` = p_key;
  END IF;
  CALL {{clean_up}}(p_key);
END;
