-- Deletes the expired entries of a key's wait queue, except those being refreshed, and returns their number. A heartbeat
-- far in the future predates a change of the server's clock; a live waiter will queue again.
CREATE OR REPLACE FUNCTION {{expire_waiters}}(p_key text)
RETURNS integer LANGUAGE plpgsql AS $$
#variable_conflict use_column
DECLARE
  v_expired integer;
BEGIN
  DELETE FROM {{waiters}} AS w WHERE w.ctid = ANY (ARRAY(
    SELECT e.ctid FROM {{waiters}} AS e
     WHERE e.key = p_key AND e.ticket >= {{queue_front(p_key)}} AND NOT {{is_alive(e)}}
     ORDER BY e.ticket FOR UPDATE SKIP LOCKED));
  GET DIAGNOSTICS v_expired = ROW_COUNT;
  RETURN v_expired;
END $$;
