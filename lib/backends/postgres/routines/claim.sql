-- Acquires a lock or joins its wait queue. `p_mode` is 'e' (exclusive), 's' (shared) or 'p' (`p_take` of `p_permits`
-- permits). `p_delay_ms` keeps the key closed after the lease has expired. `p_channel` receives the owner's
-- notifications, and starts with '=' if the owner accepts a direct handoff.
--
-- Replies:
--   g FENCE                    Granted. Repeating the claim returns the same fencing token.
--   b MS AHEAD HOLDER EXPIRY   Busy: the retry delay, the number of earlier waiters, the holder if any, and the expiry
--                              of the queue entry if any.
--   w MS AHEAD HOLDER EXPIRY   The same, if a guarded transaction blocks the claim.
--   x                          The owner was abandoned.
--
-- As in all replies, lines of the form `CHANNEL PAYLOAD` may follow. The caller sends them as notifications after the
-- commit, because commits with a NOTIFY run one at a time across the server.
CREATE OR REPLACE FUNCTION {{claim}}(
  p_key text, p_owner text, p_mode text, p_take integer, p_permits integer,
  p_ttl_ms integer, p_delay_ms integer, p_queue boolean, p_channel text
) RETURNS text LANGUAGE plpgsql AS $$
#variable_conflict use_column
DECLARE
  -- Both are NULL if the key has no row.
  v_is_open boolean;
  v_may_have_waiters boolean;
  v_fence bigint;
  v_has_tombstones boolean;
  v_reply text;
BEGIN
  -- This read only selects the shortcuts that are worth trying. Each checks its conditions again.
  SELECT l.closed_until <= clock_timestamp(), l.crowded INTO v_is_open, v_may_have_waiters
    FROM {{locks}} AS l {{latest(l, p_key)}};

  -- The key is free and has no waiters. A lease that has merely expired may still have a guarded transaction open.
  IF p_mode = 'e' AND v_is_open AND NOT v_may_have_waiters THEN
    UPDATE {{locks}} AS l
       SET owner = p_owner, fence = greatest(l.fence + 1, {{now_us}}), lingers = false, channel = p_channel,
           lease_until = {{lease_end}}, closed_until = {{closed_end}}
     WHERE {{is_latest(l, p_key)}}
       AND NOT l.crowded AND l.closed_until <= clock_timestamp() AND (l.owner IS NULL OR l.lingers)
    RETURNING l.fence, l.marked_until > clock_timestamp() INTO v_fence, v_has_tombstones;
    IF FOUND THEN
      -- Two conditions, because a query within one expression would run every time.
      IF NOT v_has_tombstones THEN
        RETURN 'g ' || v_fence;
      END IF;
      -- An earlier `abandon` has locked the row before the update, so this statement sees its tombstone.
      IF NOT EXISTS (SELECT FROM {{tombstones}} AS t WHERE t.key = p_key AND t.owner = p_owner) THEN
        RETURN 'g ' || v_fence;
      END IF;
      UPDATE {{locks}} AS l SET {{freed}} WHERE {{is_latest(l, p_key)}};
      RETURN 'x';
    END IF;
  END IF;

  -- A waiter retries while an exclusive holder still has the key. This needs no lock on the key's row.
  IF p_queue AND v_may_have_waiters AND NOT v_is_open THEN
    UPDATE {{waiters}} AS w SET seen_at = clock_timestamp(), channel = p_channel
      FROM {{locks}} AS l
     WHERE w.key = p_key AND w.owner = p_owner AND w.ticket >= {{queue_front(p_key)}} AND {{is_alive(w)}}
       AND {{is_latest(l, p_key)}} AND l.owner <> p_owner AND l.lease_until > clock_timestamp()
    RETURNING format('b %s %s %s %s',
      {{ms_until(l.closed_until)}},
      (SELECT count(*) FROM {{queue_of(p_key)}} AS a
        WHERE a.ticket < w.ticket AND a.seen_at > clock_timestamp() - {{waiter_ttl}}),
      l.owner,
      {{entry_expiry(w.seen_at)}}) INTO v_reply;
    IF FOUND THEN
      RETURN v_reply;
    END IF;
  END IF;

  IF p_mode = 'e' AND p_queue AND v_is_open IS NOT NULL THEN
    v_reply := {{try_claim}}(p_key, p_owner, p_ttl_ms, p_delay_ms, p_queue, p_channel);
    IF starts_with(v_reply, 'b') THEN
      -- A queue entry need not survive a crash of the server, so its commit does not wait for the disk.
      PERFORM set_config('synchronous_commit', 'off', true);
    END IF;
    IF v_reply NOT IN ('l', '-') THEN
      RETURN v_reply;
    END IF;
  END IF;

  RETURN {{claim_slow_path}}(p_key, p_owner, p_mode, p_take, p_permits, p_ttl_ms, p_delay_ms, p_queue, p_channel);
END $$;
