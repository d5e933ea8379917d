-- Whether a `fenceGuard` transaction has the lock row that the caller has just failed to lock, or a renewal waits for
-- one. A guard holds a shared row lock, and InnoDB has no weaker one, so it excludes every update. Lock requests hold
-- the row exclusively. Two callers may rarely mistake each other for a guard.
CREATE PROCEDURE IF NOT EXISTS {{is_guarded}}(
  p_key VARCHAR(512) {{ascii}}, p_holder VARCHAR(128) {{ascii}}, OUT p_is_guarded TINYINT
) SQL SECURITY INVOKER
BEGIN
  DECLARE v_shared, v_exclusive BIGINT;

  SET p_is_guarded = 0;
  SELECT fence INTO v_shared FROM {{locks}} WHERE `key` = p_key /*M! LOCK IN SHARE MODE */ /*!80000 FOR SHARE */ SKIP LOCKED;
  IF v_shared IS NOT NULL THEN
    SELECT fence INTO v_exclusive FROM {{locks}} WHERE `key` = p_key FOR UPDATE SKIP LOCKED;
    SET p_is_guarded = v_exclusive IS NULL;
  ELSEIF p_holder IS NOT NULL THEN
    -- Strict Galera rejects named locks. The caller then queues behind the renewal.
    BEGIN
      DECLARE CONTINUE HANDLER FOR SQLEXCEPTION BEGIN END;
      SET p_is_guarded = IS_USED_LOCK({{renewal_lock_name(p_holder)}}) IS NOT NULL;
    END;
  END IF;
END;
