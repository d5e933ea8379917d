-- The fast path of `claim` for an exclusive waiter: grants it a released lock if it is first, or confirms a handoff that
-- it has missed. Replies as `claim`, to which it delegates all other cases. See also `leave`.
--
-- While the row still names the releaser, there has been no other holder in any mode. A queued owner cannot have been
-- abandoned, since that deletes its entry.
CREATE PROCEDURE IF NOT EXISTS {{enter}}(
  {{claim_parameters}}
) SQL SECURITY INVOKER
BEGIN
  DECLARE v_now BIGINT DEFAULT {{now}};
  -- `v_waiters` stays NULL unless the claimant is first.
  DECLARE v_waiters, v_is_holder BIGINT;
  DECLARE EXIT HANDLER FOR SQLEXCEPTION BEGIN {{rollback}}; RESIGNAL; END;

  SET TRANSACTION ISOLATION LEVEL READ COMMITTED;
  START TRANSACTION;
  UPDATE {{locks}}
     SET owner = p_owner, fence = LAST_INSERT_ID(GREATEST(fence + 1, v_now)), lingers = 0,
         lease_until = v_now + p_ttl_ms * 1000, closed_until = v_now + (p_ttl_ms + p_delay_ms) * 1000
   WHERE p_mode = 'e' AND {{key_range(p_key)}} AND closed_until = 0 AND owner = released;
  IF ROW_COUNT() = 1 THEN
    SELECT IF(MIN(ticket) = MIN(IF(owner = p_owner AND {{is_alive(seen_at, v_now)}}, ticket, NULL)), COUNT(*), NULL)
      INTO v_waiters FROM {{waiters}} WHERE `key` = p_key;
  ELSE
    UPDATE {{locks}}
       SET fence = LAST_INSERT_ID(fence),
           lease_until = v_now + p_ttl_ms * 1000, closed_until = v_now + (p_ttl_ms + p_delay_ms) * 1000
     WHERE {{key_range(p_key)}} AND owner = p_owner AND NOT lingers AND lease_until > v_now;
    SET v_is_holder = ROW_COUNT();
  END IF;

  IF v_waiters THEN
    DELETE FROM {{waiters}} WHERE `key` = p_key AND owner = p_owner;
    IF v_waiters = 1 THEN
      UPDATE {{locks}} SET crowded = {{has_tombstones}}
       WHERE `key` = p_key;
    END IF;
  END IF;
  IF v_waiters OR v_is_holder THEN
    {{commit}};
    SELECT CONCAT('g ', LAST_INSERT_ID()) AS reply;
  ELSE
    {{rollback}};
    CALL {{claim}}({{claim_arguments}});
  END IF;
END;
