-- Deletes the expired waiters and holders of a key, and records whether it is still contended. The lock row must be
-- locked.
CREATE PROCEDURE IF NOT EXISTS {{clean_up}}(p_key VARCHAR(512) {{ascii}})
SQL SECURITY INVOKER
BEGIN
  DECLARE v_now BIGINT DEFAULT {{now}};
  DECLARE v_summary VARCHAR(128) {{ascii}};
  DECLARE v_mode CHAR(1) {{ascii}};
  DECLARE v_holders, v_taken, v_counted_at BIGINT;
  DECLARE v_permits INT;

  DELETE FROM {{waiters}} WHERE `key` = p_key AND NOT {{is_alive(seen_at, v_now)}};
  SELECT owner INTO v_summary FROM {{locks}} WHERE `key` = p_key;
  CALL {{count_holders}}(p_key, v_summary, NULL, NULL, NULL, v_holders, v_mode, v_taken, v_permits, v_counted_at);
  UPDATE {{locks}} SET crowded = {{has_waiters_or_tombstones}} OR v_holders > 0
   WHERE `key` = p_key;
END;
