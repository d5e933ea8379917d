-- Passes the lock from `p_holder` to `v_successor`. The caller must roll back unless `v_is_simple` is still true.
-- The clock is read again, so that the lease starts later than the request from which that waiter measures it.
SET v_lease_until = {{now}} + v_ttl_ms * 1000;
UPDATE {{locks}}
   SET released = owner, owner = v_successor, fence = GREATEST(fence + 1, v_now),
       lease_until = v_lease_until, closed_until = v_lease_until
 WHERE `key` = p_key AND owner = p_holder AND crowded AND NOT lingers AND lease_until > v_now;
IF ROW_COUNT() = 1 THEN
  DELETE FROM {{waiters}} WHERE `key` = p_key AND owner = v_successor;
END IF;
SET v_is_simple = ROW_COUNT() = 1;
