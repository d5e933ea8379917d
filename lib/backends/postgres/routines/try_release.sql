-- Releases an exclusive lock without waiting for any row. Replies as `release` does, or with NULL and without effect if
-- the owner is not the exclusive holder or another transaction has locked the key's row.
--
-- An exclusive holder leaves no other holders, so a live exclusive first waiter is the only one to notify. If it accepts
-- a direct handoff, it is granted the lock, unless its process has died. NOTIFY cannot detect that; the advisory lock of
-- its LISTEN connection does.
CREATE OR REPLACE FUNCTION {{try_release}}(p_key text, p_owner text)
RETURNS text LANGUAGE plpgsql AS $$
#variable_conflict use_column
DECLARE
  v_may_have_waiters boolean;
  v_front bigint;
  v_next record;
  v_fence bigint;
  v_payload text;
BEGIN
  UPDATE {{locks}} AS l SET {{freed}}, released = {{release_mark(p_owner)}}
   WHERE {{is_unguarded(l, p_key)}}
     AND l.owner = p_owner AND NOT l.lingers AND l.lease_until > clock_timestamp()
  RETURNING l.crowded INTO v_may_have_waiters;
  IF NOT FOUND THEN
    RETURN NULL;
  ELSIF NOT v_may_have_waiters THEN
    RETURN '1';
  END IF;

  v_front := {{queue_front(p_key)}};
  SELECT * INTO v_next FROM (
    SELECT w.ctid AS row_id, w.owner, w.mode, w.channel, w.seen_at, w.ttl FROM {{waiters}} AS w
     WHERE w.key = p_key AND w.ticket >= v_front ORDER BY w.ticket LIMIT 1
  ) AS w WHERE w.mode = 'e' AND w.channel <> '' AND {{is_alive(w)}};
  IF NOT FOUND THEN
    RETURN '1' || {{clean_up}}(p_key);
  END IF;

  v_payload := v_next.owner;
  IF starts_with(v_next.channel, '=') AND NOT pg_try_advisory_xact_lock_shared({{presence(v_next.channel)}}) THEN
    -- If a heartbeat is just changing the entry, the waiter is only woken.
    DELETE FROM {{waiters}} AS w
     WHERE w.ctid = (SELECT e.ctid FROM {{waiters}} AS e WHERE e.ctid = v_next.row_id FOR UPDATE SKIP LOCKED);
    IF FOUND THEN
      UPDATE {{locks}} AS l
         SET owner = v_next.owner, fence = greatest(l.fence + 1, {{now_us}}), channel = v_next.channel,
             lease_until = clock_timestamp() + v_next.ttl * interval '1 millisecond',
             closed_until = clock_timestamp() + v_next.ttl * interval '1 millisecond',
             crowded = EXISTS (SELECT FROM {{queue_from(p_key, v_front)}} AS w)
       WHERE {{is_latest(l, p_key)}} RETURNING l.fence INTO STRICT v_fence;
      v_payload := format('=%s|%s|%s', v_fence, {{entry_expiry(v_next.seen_at)}}, v_next.owner);
    END IF;
  END IF;
  RETURN '1' || {{notification(v_next.channel, v_payload)}};
END $$;
