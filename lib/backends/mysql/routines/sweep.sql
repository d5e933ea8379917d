-- Scans `p_limit` keys after `p_after` and deletes those unused for an hour, raising the floor to their fencing tokens.
-- Also deletes expired tombstones. Returns the last key scanned, or '' at the end of the table.
CREATE PROCEDURE IF NOT EXISTS {{sweep}}(p_after VARCHAR(512) {{ascii}}, p_limit INT)
SQL SECURITY INVOKER
BEGIN
  DECLARE v_now BIGINT DEFAULT {{now}};
  DECLARE v_scanned, v_fence BIGINT;
  DECLARE v_key, v_last_key VARCHAR(512) {{ascii}};
  DECLARE v_is_contended TINYINT;
  {{begin_request}};

  DELETE FROM {{tombstones}} WHERE until <= v_now LIMIT 1000;
  SELECT COUNT(*), COALESCE(MAX(page.`key`), '') INTO v_scanned, v_last_key
    FROM (SELECT `key` FROM {{locks}} WHERE `key` > p_after ORDER BY `key` LIMIT p_limit) AS page;
  BEGIN
    DECLARE v_is_missing TINYINT;
    -- A fencing token is at least the time of its grant.
    DECLARE unused CURSOR FOR
      SELECT `key`, fence FROM {{locks}} WHERE `key` > p_after AND `key` <= v_last_key AND fence < v_now - 3600000000;
    DECLARE CONTINUE HANDLER FOR NOT FOUND SET v_is_missing = 1;

    OPEN unused;
    each_key: LOOP
      SET v_is_missing = 0;
      FETCH unused INTO v_key, v_fence;
      IF v_is_missing THEN
        LEAVE each_key;
      END IF;
      -- A locked row is in use, and waiting for it could deadlock with a batch.
      SELECT crowded INTO v_is_contended FROM {{locks}} WHERE `key` = v_key FOR UPDATE SKIP LOCKED;
      IF v_is_missing THEN
        ITERATE each_key;
      ELSEIF v_is_contended THEN
        -- A later sweep deletes the row if this leaves it uncontended.
        CALL {{clean_up}}(v_key);
      ELSE
        INSERT INTO {{fence_floor}} (one, fence) VALUES (1, v_fence)
        ON DUPLICATE KEY UPDATE fence = GREATEST(fence, v_fence);
        DELETE FROM {{locks}} WHERE `key` = v_key AND fence = v_fence AND closed_until <= v_now;
      END IF;
    END LOOP;
    CLOSE unused;
  END;
  SET v_reply = IF(v_scanned < p_limit, '', v_last_key);
  {{end_request}};
END;
