-- Wakes the process of a key's first live waiter.
CREATE PROCEDURE IF NOT EXISTS {{wake}}(p_key VARCHAR(512) {{ascii}})
SQL SECURITY INVOKER
BEGIN
  DECLARE v_first, v_wakeup_name VARCHAR(128) {{ascii}};

  -- The minimum of a fixed-width ticket finds the first entry without sorting.
  SELECT SUBSTRING(MIN(CONCAT(LPAD(ticket, 20, _ascii'0'), owner)), 21) INTO v_first
    FROM {{waiters}} WHERE `key` = p_key AND seen_at > {{now}} - {{waiter_ttl}};
  IF v_first IS NOT NULL THEN
    SET v_wakeup_name = {{wakeup_name(v_first)}};
    {{interrupt_sleep}};
  END IF;
END;
