-- Releases the lease of `p_from` and claims the key for the same process's next caller. Returns the replies of `release`
-- and `claim`, separated by a space, and then the notifications of both.
CREATE OR REPLACE FUNCTION {{pass}}(
  p_from text, p_key text, p_owner text, p_mode text, p_take integer, p_permits integer,
  p_ttl_ms integer, p_delay_ms integer, p_queue boolean, p_channel text
) RETURNS text LANGUAGE plpgsql AS $$
#variable_conflict use_column
DECLARE
  v_fence bigint;
  v_has_tombstones boolean;
  v_release_reply text;
  v_claim_reply text;
  v_commit_mode text;
BEGIN
  -- Without waiters, one update replaces the holder.
  UPDATE {{locks}} AS l
     SET owner = p_owner, released = {{release_mark(p_from)}}, fence = greatest(l.fence + 1, {{now_us}}),
         channel = p_channel, lease_until = {{lease_end}}, closed_until = {{closed_end}}
   WHERE {{is_unguarded(l, p_key)}}
     AND l.owner = p_from AND NOT l.crowded AND NOT l.lingers AND l.lease_until > clock_timestamp() AND p_mode = 'e'
  RETURNING l.fence, l.marked_until > clock_timestamp() INTO v_fence, v_has_tombstones;
  IF FOUND THEN
    IF v_has_tombstones THEN
      IF EXISTS (SELECT FROM {{tombstones}} AS t WHERE t.key = p_key AND t.owner = p_owner) THEN
        UPDATE {{locks}} AS l SET {{freed}} WHERE {{is_latest(l, p_key)}};
        RETURN '1 x';
      END IF;
    END IF;
    RETURN '1 g ' || v_fence;
  END IF;

  v_release_reply := {{release}}(p_key, p_from, 0);
  -- If the release has handed the lock to this owner, its lease starts now and needs no notification.
  UPDATE {{locks}} AS l SET lease_until = {{lease_end}}, closed_until = {{closed_end}}
   WHERE {{is_latest(l, p_key)}} AND l.owner = p_owner AND NOT l.lingers AND l.lease_until > clock_timestamp()
  RETURNING l.fence INTO v_fence;
  IF FOUND THEN
    RETURN left(v_release_reply, 1) || ' g ' || v_fence;
  END IF;

  v_commit_mode := current_setting('synchronous_commit');
  v_claim_reply := {{claim}}(p_key, p_owner, p_mode, p_take, p_permits, p_ttl_ms, p_delay_ms, p_queue, p_channel);
  IF starts_with(v_release_reply, '1') THEN
    -- A queued claim has made the commit asynchronous, but the release may have granted the lock to another waiter.
    PERFORM set_config('synchronous_commit', v_commit_mode, true);
  END IF;
  RETURN left(v_release_reply, 1) || ' ' || v_claim_reply || substr(v_release_reply, 2);
END $$;
