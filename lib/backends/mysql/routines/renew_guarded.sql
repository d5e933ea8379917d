-- Renews one lease after the guarded transactions that are open now have ended, waiting up to `p_wait_s`. InnoDB grants
-- row locks in order, so later guards queue behind it. Returns 1 if the lease is renewed and 0 if it is gone.
--
-- A named lock tells `is_guarded` that it waits. Strict Galera rejects named locks, so their errors are ignored.
CREATE PROCEDURE IF NOT EXISTS {{renew_guarded}}(
  p_key VARCHAR(512) {{ascii}}, p_owner VARCHAR(128) {{ascii}}, p_ttl_ms BIGINT, p_wait_s INT
) SQL SECURITY INVOKER
BEGIN
  DECLARE v_now, v_lease_until, v_ignored BIGINT;
  DECLARE v_is_exclusive TINYINT;
  {{begin_request}};
  BEGIN
    DECLARE EXIT HANDLER FOR SQLEXCEPTION
    BEGIN
      BEGIN
        DECLARE CONTINUE HANDLER FOR SQLEXCEPTION BEGIN END;
        SET v_ignored = RELEASE_LOCK({{renewal_lock_name(p_owner)}});
      END;
      RESIGNAL;
    END;

    SET SESSION innodb_lock_wait_timeout = p_wait_s;
    BEGIN
      DECLARE CONTINUE HANDLER FOR SQLEXCEPTION BEGIN END;
      SET v_ignored = GET_LOCK({{renewal_lock_name(p_owner)}}, 0);
    END;
    SELECT COUNT(*) INTO v_is_exclusive FROM {{locks}} WHERE `key` = p_key AND owner = p_owner AND lingers = 0;
    IF v_is_exclusive THEN
      SELECT lease_until INTO v_lease_until FROM {{locks}} WHERE `key` = p_key AND owner = p_owner AND lingers = 0 FOR UPDATE;
      SET v_now = {{now}};
      UPDATE {{locks}} SET {{extend_lease(v_now, p_ttl_ms)}}
       WHERE `key` = p_key AND owner = p_owner AND lingers = 0 AND lease_until > v_now;
    ELSE
      SELECT lease_until INTO v_lease_until FROM {{holders}} WHERE `key` = p_key AND owner = p_owner AND lingers = 0 FOR UPDATE;
      SET v_now = {{now}};
      UPDATE {{holders}} SET {{extend_lease(v_now, p_ttl_ms)}}
       WHERE `key` = p_key AND owner = p_owner AND lingers = 0 AND lease_until > v_now;
    END IF;
    BEGIN
      DECLARE CONTINUE HANDLER FOR SQLEXCEPTION BEGIN END;
      SET v_ignored = RELEASE_LOCK({{renewal_lock_name(p_owner)}});
    END;
  END;
  SET v_reply = IF(v_lease_until > v_now, '1', '0');
  {{end_request}};
END;
