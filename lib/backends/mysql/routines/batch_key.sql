-- Applies requests for one key in one commit, in order. An entry is [owner, mode, take, permits, TTL in ms, whether it
-- queues, channel], and a TTL of 0 marks the release of a shared or semaphore lease. Like a single request, it waits for
-- the key's row.
--
-- Returns one line per entry: the reply of `claim` or `release`, or '-' for a release without effect, whose lease is
-- guarded or gone.
CREATE PROCEDURE IF NOT EXISTS {{batch_key}}(p_entries JSON, p_key VARCHAR(512) {{ascii}}, p_delay_ms BIGINT)
SQL SECURITY INVOKER
BEGIN
  DECLARE v_owner VARCHAR(128) {{ascii}};
  DECLARE v_mode CHAR(1) {{ascii}};
  DECLARE v_channel VARCHAR(64) {{ascii}};
  DECLARE v_take, v_permits, v_ttl_ms, v_queue, v_found BIGINT;
  DECLARE v_remaining INT DEFAULT JSON_LENGTH(p_entries);
  DECLARE v_result MEDIUMTEXT CHARACTER SET ascii;
  {{begin_request}};
  BEGIN
    -- The entries are counted, because a NOT FOUND handler would also receive the conditions of the steps.
    DECLARE entries CURSOR FOR
      SELECT e.owner, e.mode, e.take, e.permits, e.ttl_ms, e.queue, e.channel
        FROM JSON_TABLE(p_entries, '$[*]' COLUMNS (
               nth FOR ORDINALITY, owner VARCHAR(128) {{ascii}} PATH '$[0]',
               mode CHAR(1) {{ascii}} PATH '$[1]', take INT PATH '$[2]', permits INT PATH '$[3]',
               ttl_ms BIGINT PATH '$[4]', queue INT PATH '$[5]', channel VARCHAR(64) {{ascii}} PATH '$[6]')) AS e
       ORDER BY e.nth;

    OPEN entries;
    WHILE v_remaining > 0 DO
      FETCH entries INTO v_owner, v_mode, v_take, v_permits, v_ttl_ms, v_queue, v_channel;
      IF v_ttl_ms > 0 THEN
        CALL {{claim_step}}(p_key, v_owner, v_mode, v_take, v_permits, v_ttl_ms, p_delay_ms, v_queue, v_channel, v_result);
      ELSE
        -- Releases come first. Every request locks the key's row before the row of a holder.
        IF v_reply IS NULL THEN
          SELECT fence INTO v_found FROM {{locks}} WHERE `key` = p_key FOR UPDATE;
        END IF;
        SET v_found = NULL, v_result = _ascii'-';
        SELECT fence INTO v_found FROM {{holders}} WHERE `key` = p_key AND owner = v_owner FOR UPDATE SKIP LOCKED;
        IF v_found IS NOT NULL THEN
          CALL {{release_step}}(p_key, v_owner, 0, v_result);
        END IF;
      END IF;
      -- CONCAT_WS omits a NULL, which would give the later entries the wrong replies.
      SET v_reply = CONCAT_WS(CHAR(10 USING ascii), v_reply, COALESCE(v_result, _ascii'-')), v_remaining = v_remaining - 1;
    END WHILE;
    CLOSE entries;
  END;
  {{end_request}};
END;
