-- Appends a waiter to a key's wait queue, and returns the time of its first heartbeat. The key's row must be locked.
-- `p_front` is the recorded front of the queue, and `p_first_ticket` the ticket of its first waiter, if any.
CREATE OR REPLACE FUNCTION {{enqueue}}(
  p_key text, p_owner text, p_mode text, p_take integer, p_permits integer,
  p_ttl_ms integer, p_channel text, p_front bigint, p_first_ticket bigint
) RETURNS timestamptz LANGUAGE plpgsql AS $$
#variable_conflict use_column
DECLARE
  v_seen_at timestamptz := clock_timestamp();
  v_ticket bigint;
BEGIN
  INSERT INTO {{waiters}} AS w (key, owner, mode, take, permits, seen_at, channel, ttl)
  VALUES (p_key, p_owner, p_mode, p_take, p_permits, v_seen_at, p_channel, p_ttl_ms)
  RETURNING w.ticket INTO v_ticket;

  -- The front lets scans skip the dead entries that an open snapshot retains. It may lag, which saves writes.
  v_ticket := coalesce(p_first_ticket, v_ticket);
  IF v_ticket NOT BETWEEN p_front AND p_front + {{front_step}} THEN
    INSERT INTO {{queue_fronts}} AS f (key, front) VALUES (p_key, v_ticket)
    ON CONFLICT (key) DO UPDATE SET front = excluded.front;
  END IF;
  RETURN v_seen_at;
END $$;
