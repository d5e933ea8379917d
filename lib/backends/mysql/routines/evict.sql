-- Evicts all holders of a key. Returns 0 if there were none, otherwise 1 and their owners.
CREATE PROCEDURE IF NOT EXISTS {{evict}}(p_key VARCHAR(512) {{ascii}})
SQL SECURITY INVOKER
BEGIN
  DECLARE v_now, v_closed_until BIGINT;
  DECLARE v_owner VARCHAR(128) {{ascii}};
  DECLARE v_evicted MEDIUMTEXT CHARACTER SET ascii;
  {{begin_request}};

  SELECT owner, closed_until INTO v_owner, v_closed_until FROM {{locks}} WHERE `key` = p_key FOR UPDATE;
  SET v_now = {{now}};
  SELECT GROUP_CONCAT(owner SEPARATOR ' ') INTO v_evicted FROM {{holders}} WHERE `key` = p_key AND closed_until > v_now;
  IF v_closed_until > v_now THEN
    SET v_evicted = v_owner;
  END IF;
  UPDATE {{locks}} SET owner = NULL, lease_until = 0, closed_until = 0 WHERE `key` = p_key;
  DELETE FROM {{holders}} WHERE `key` = p_key;
  CALL {{clean_up}}(p_key);
  SET v_reply = COALESCE(CONCAT('1 ', v_evicted), '0');
  {{end_request}};
END;
