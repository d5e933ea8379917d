-- Decides the usual cases of an exclusive claim without waiting for any row. Replies as `claim` does, or without effect:
--   l   Another transaction has locked a row of the key.
--   -   The case needs `claim_slow_path`: a missing row, a tombstone, shared holders, or something that has expired.
--
-- The caller decides whether the commit must be durable.
CREATE OR REPLACE FUNCTION {{try_claim}}(
  p_key text, p_owner text, p_ttl_ms integer, p_delay_ms integer, p_queue boolean, p_channel text
) RETURNS text LANGUAGE plpgsql AS $$
#variable_conflict use_column
DECLARE
  v_lock record;
  v_is_held boolean;
  v_front bigint;
  v_first_ticket bigint;
  v_are_alive boolean;
  v_waiters integer := 0;
  v_position integer;
  v_entry tid;
  v_retry_at timestamptz;
  v_seen_at timestamptz;
  v_fence bigint;
BEGIN
  -- This lock mode is compatible with the holder's guarded transactions.
  SELECT l.ctid AS row_id, l.owner, l.fence, l.lease_until, l.closed_until, l.lingers, l.crowded INTO v_lock
    FROM {{locks}} AS l {{latest(l, p_key)}} FOR NO KEY UPDATE SKIP LOCKED;
  IF NOT FOUND THEN
    PERFORM FROM {{locks}} AS l {{latest(l, p_key)}};
    RETURN CASE WHEN FOUND THEN 'l' ELSE '-' END;
  END IF;

  v_is_held := v_lock.lease_until > clock_timestamp() AND NOT v_lock.lingers;
  IF NOT v_is_held AND v_lock.closed_until > '-infinity' THEN
    RETURN '-';
  END IF;
  SELECT {{queue_front(p_key)}} INTO v_front
   WHERE NOT EXISTS (SELECT FROM {{tombstones}} AS t WHERE t.key = p_key AND t.owner = p_owner);
  IF NOT FOUND THEN
    RETURN '-';
  END IF;

  -- The owner has the lock already, by a handoff or by a claim whose reply was lost. Its lease starts again.
  IF v_is_held AND v_lock.owner = p_owner THEN
    UPDATE {{locks}} AS l SET lease_until = {{lease_end}}, closed_until = {{closed_end}}, channel = p_channel
     WHERE l.ctid = v_lock.row_id;
    RETURN 'g ' || v_lock.fence;
  END IF;

  -- `crowded` is set while the key may have waiters or shared holders.
  IF v_lock.crowded THEN
    IF NOT v_is_held THEN
      IF EXISTS (SELECT FROM {{holders}} AS h WHERE h.key = p_key) THEN
        RETURN '-';
      END IF;
    END IF;
    SELECT count(*), min(w.ticket), min(w.seen_at) + {{waiter_ttl}}, bool_and({{is_alive(w)}}),
           array_position(array_agg(w.owner ORDER BY w.ticket), p_owner)
      INTO v_waiters, v_first_ticket, v_retry_at, v_are_alive, v_position
      FROM {{queue_from(p_key, v_front)}} AS w;
    IF NOT v_are_alive THEN
      RETURN '-';
    END IF;
  END IF;
  IF v_position IS NOT NULL THEN
    SELECT w.ctid INTO v_entry FROM {{waiters}} AS w
     WHERE w.key = p_key AND w.owner = p_owner AND w.ticket >= v_front FOR UPDATE SKIP LOCKED;
    IF NOT FOUND THEN
      RETURN 'l';
    END IF;
    v_waiters := v_waiters - 1;
  END IF;

  -- The key is free, and no waiter is ahead.
  IF NOT v_is_held AND coalesce(v_position - 1, v_waiters) = 0 THEN
    IF v_entry IS NOT NULL THEN
      DELETE FROM {{waiters}} AS w WHERE w.ctid = v_entry;
    END IF;
    v_fence := greatest(v_lock.fence + 1, {{now_us}});
    UPDATE {{locks}} AS l
       SET owner = p_owner, fence = v_fence, lingers = false, channel = p_channel, crowded = v_waiters > 0,
           lease_until = {{lease_end}}, closed_until = {{closed_end}}
     WHERE l.ctid = v_lock.row_id;
    RETURN 'g ' || v_fence;
  END IF;

  IF p_queue AND v_entry IS NOT NULL THEN
    UPDATE {{waiters}} AS w SET seen_at = clock_timestamp(), channel = p_channel
     WHERE w.ctid = v_entry RETURNING w.seen_at INTO v_seen_at;
  ELSIF p_queue THEN
    v_seen_at := {{enqueue}}(p_key, p_owner, 'e', 1, 1, p_ttl_ms, p_channel, v_front, v_first_ticket);
    IF NOT v_lock.crowded THEN
      UPDATE {{locks}} AS l SET crowded = true WHERE l.ctid = v_lock.row_id;
    END IF;
  END IF;
  -- A free key is reserved for the earlier waiters, at least until one of their entries expires.
  IF v_is_held THEN
    v_retry_at := v_lock.closed_until;
  END IF;
  RETURN format('b %s %s %s %s',
    {{ms_until(v_retry_at)}},
    coalesce(v_position - 1, v_waiters),
    CASE WHEN v_is_held THEN v_lock.owner END,
    {{entry_expiry(v_seen_at)}});
END $$;
