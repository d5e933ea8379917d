-- Decides any claim, and replies as `claim` does. A claim is granted if it is compatible with all holders and all
-- earlier waiters, so that a later arrival never delays a waiter and readers do not wait for each other.
--
-- `p_followers` are the owners of further claims with the same terms. If a shared or semaphore claim is granted and nobody
-- waits, the leading followers that fit are granted too, and their replies follow, separated by tabs.
CREATE OR REPLACE FUNCTION {{claim_slow_path}}(
  p_key text, p_owner text, p_mode text, p_take integer, p_permits integer,
  p_ttl_ms integer, p_delay_ms integer, p_queue boolean, p_channel text, p_followers text[] DEFAULT '{}'
) RETURNS text LANGUAGE plpgsql {{planner_settings}} AS $$
#variable_conflict use_column
DECLARE
  v_lock {{locks}}%ROWTYPE;
  v_own {{holders}}%ROWTYPE;
  v_holders record;
  v_ahead record;
  v_now timestamptz;
  v_is_closed boolean;
  v_is_guarded boolean := false;
  v_is_own_closed boolean := false;
  v_fits_holders boolean;
  v_expired integer := 0;
  v_front bigint := 0;
  v_ticket bigint;
  v_seen_at timestamptz;
  v_retry_at timestamptz;
  v_holder text := '';
  v_followers integer := 0;
  v_reply text;
  v_notifications text := '';
BEGIN
  IF NOT p_queue THEN
    v_reply := {{describe_holder}}(p_key, p_owner);
    IF v_reply IS NOT NULL THEN
      RETURN v_reply;
    END IF;
  END IF;

  -- Lock the key's row, waiting for other lock requests but not for a guarded transaction.
  SELECT * INTO v_lock FROM {{locks}} AS l {{latest(l, p_key)}} FOR NO KEY UPDATE SKIP LOCKED;
  IF NOT FOUND THEN
    IF {{is_guarded}}(p_key) THEN
      SELECT * INTO v_lock FROM {{locks}} AS l {{latest(l, p_key)}};
      RETURN format('w %s %s %s',
        extract(epoch FROM greatest(v_lock.closed_until, now()) - now()) * 1000,
        (SELECT count(*) FROM {{queue_of(p_key)}} AS w),
        CASE WHEN v_lock.lease_until > clock_timestamp() AND v_lock.owner <> p_owner THEN v_lock.owner END);
    END IF;
    SELECT * INTO v_lock FROM {{locks}} AS l {{latest(l, p_key)}} FOR NO KEY UPDATE;
  END IF;
  IF NOT FOUND THEN
    -- OFFSET keeps the planner from searching all tombstones in the order of their expiry.
    INSERT INTO {{locks}} AS l (key, fence, marked_until)
    SELECT p_key, coalesce(max(f.fence), 0), coalesce(
             (SELECT max(own.until) FROM (SELECT t.until FROM {{tombstones}} AS t WHERE t.key = p_key OFFSET 0) AS own),
             '-infinity')
      FROM {{fence_floor}} AS f WHERE f.one
    ON CONFLICT (key) DO UPDATE SET fence = l.fence
    RETURNING l.* INTO STRICT v_lock;
  END IF;
  IF EXISTS (SELECT FROM {{tombstones}} AS t WHERE t.key = p_key AND t.owner = p_owner) THEN
    RETURN 'x';
  END IF;

  -- The exclusive holder: this owner, another one, or one whose lease has expired.
  v_now := clock_timestamp();
  IF v_lock.owner = p_owner AND NOT v_lock.lingers AND v_lock.lease_until > v_now THEN
    UPDATE {{locks}} AS l SET lease_until = {{lease_end}}, closed_until = {{closed_end}}, channel = p_channel
     WHERE {{is_latest(l, p_key)}};
    RETURN 'g ' || v_lock.fence;
  END IF;
  v_is_closed := v_lock.closed_until > v_now;
  IF NOT v_is_closed AND v_lock.closed_until > '-infinity' THEN
    -- An expired lease keeps the key closed until its guarded transactions have ended.
    PERFORM FROM {{locks}} AS l {{latest(l, p_key)}} FOR UPDATE SKIP LOCKED;
    v_is_guarded := NOT FOUND;
    v_is_closed := v_is_guarded;
  END IF;

  -- The shared holders and the waiters, which exist only while `crowded` is set.
  IF v_lock.crowded OR p_queue THEN
    v_front := {{queue_front(p_key)}};
  END IF;
  IF v_lock.crowded THEN
    v_expired := {{expire_waiters}}(p_key);
    SELECT * INTO v_own FROM {{holders}} AS h WHERE h.key = p_key AND h.owner = p_owner FOR UPDATE;
    v_is_own_closed := FOUND AND v_own.closed_until > clock_timestamp();
    IF FOUND AND NOT v_is_own_closed THEN
      -- The owner's earlier lease has expired. Discarding the summary forces a recount, which deletes that lease.
      v_lock.owner := NULL;
    ELSIF v_is_own_closed AND NOT v_own.lingers AND v_own.lease_until > clock_timestamp() THEN
      UPDATE {{holders}} AS h SET lease_until = {{lease_end}}, closed_until = {{closed_end}}, channel = p_channel
       WHERE h.key = p_key AND h.owner = p_owner;
      RETURN 'g ' || v_own.fence;
    END IF;
    SELECT w.ticket INTO v_ticket FROM {{waiters}} AS w
     WHERE w.key = p_key AND w.owner = p_owner AND w.ticket >= v_front;
    SELECT * INTO v_holders FROM {{count_holders}}(p_key, v_lock.owner, p_mode, p_take, p_permits);
    v_expired := v_expired + v_holders.expired;
  ELSE
    -- The types are those of `count_holders`, because both branches share the cached plans below.
    SELECT 0::bigint AS total, NULL::text AS mode, 0::bigint AS taken, NULL::integer AS permits, {{now_us}} AS counted_at
      INTO v_holders;
  END IF;
  SELECT count(*) AS total, bool_and(w.mode = p_mode) AS has_same_mode, coalesce(sum(w.take), 0) AS taken,
         min(w.permits) AS permits, min(w.ticket) AS first_ticket
    INTO v_ahead FROM {{queue_from(p_key, v_front)}} AS w
   WHERE v_lock.crowded AND (v_ticket IS NULL OR w.ticket < v_ticket);

  v_fits_holders := NOT v_is_closed AND NOT v_is_own_closed
    AND (v_holders.total = 0 OR (p_mode <> 'e' AND v_holders.mode = p_mode))
    AND (p_mode <> 'p' OR v_holders.taken + p_take <= least(p_permits, v_holders.permits));
  IF v_fits_holders AND (v_ahead.total = 0 OR (p_mode <> 'e' AND v_ahead.has_same_mode AND (p_mode <> 'p'
    OR v_holders.taken + v_ahead.taken + p_take <= least(p_permits, v_holders.permits, v_ahead.permits))))
  THEN
    IF v_ticket IS NOT NULL THEN
      DELETE FROM {{waiters}} AS w WHERE w.key = p_key AND w.owner = p_owner AND w.ticket >= v_front;
    END IF;
    v_lock.fence := greatest(v_lock.fence + 1, {{now_us}});
    IF p_mode = 'e' THEN
      UPDATE {{locks}} AS l
         SET owner = p_owner, fence = v_lock.fence, lingers = false, channel = p_channel,
             lease_until = {{lease_end}}, closed_until = {{closed_end}},
             crowded = v_lock.crowded AND EXISTS (SELECT FROM {{queue_from(p_key, v_front)}} AS w)
       WHERE {{is_latest(l, p_key)}};
      RETURN 'g ' || v_lock.fence;
    END IF;
    IF cardinality(p_followers) > 0 AND v_ahead.total = 0 AND v_ticket IS NULL THEN
      -- A follower that repeats its claim or was abandoned needs a call of its own.
      SELECT least(cardinality(p_followers), min(f.nth) - 1,
               CASE WHEN p_mode = 'p' THEN (least(p_permits, v_holders.permits) - v_holders.taken) / p_take - 1 END)
        INTO v_followers FROM unnest(p_followers) WITH ORDINALITY AS f (owner, nth)
       WHERE (SELECT true FROM {{holders}} AS h WHERE h.key = p_key AND h.owner = f.owner)
          OR (SELECT true FROM {{tombstones}} AS t WHERE t.key = p_key AND t.owner = f.owner);
    END IF;
    -- `count_holders` describes the summary in `owner`.
    UPDATE {{locks}} AS l
       SET owner = concat_ws(' ', '{{summary_prefix}}', p_mode, least(p_permits, v_holders.permits),
             v_holders.taken + p_take * (1 + v_followers), v_holders.total + 1 + v_followers,
             CASE WHEN v_holders.total = 0 OR v_holders.permits = p_permits THEN v_holders.counted_at ELSE 0 END),
           fence = v_lock.fence + v_followers, lease_until = '-infinity', closed_until = '-infinity', crowded = true
     WHERE {{is_latest(l, p_key)}};
    INSERT INTO {{holders}} (key, owner, mode, take, permits, fence, lease_until, closed_until, channel)
    SELECT p_key, e.owner, p_mode, p_take, p_permits, v_lock.fence + e.nth - 1, {{lease_end}}, {{closed_end}}, p_channel
      FROM unnest(p_owner || p_followers[1 : v_followers]) WITH ORDINALITY AS e (owner, nth);
    IF v_expired > 0 THEN
      v_notifications := {{wake_waiters}}(p_key);
    END IF;
    v_reply := 'g ' || v_lock.fence || v_notifications;
    FOR v_nth IN 1..v_followers LOOP
      v_reply := v_reply || chr(9) || 'g ' || (v_lock.fence + v_nth);
    END LOOP;
    RETURN v_reply;
  END IF;

  -- The claim has to wait. A queue entry need not survive a crash of the server, so its commit does not wait for the disk.
  PERFORM set_config('synchronous_commit', 'off', true);
  IF v_expired > 0 AND NOT v_is_guarded THEN
    v_notifications := {{wake_waiters}}(p_key);
  END IF;
  IF p_queue AND v_ticket IS NOT NULL THEN
    UPDATE {{waiters}} AS w SET seen_at = clock_timestamp(), channel = p_channel
     WHERE w.key = p_key AND w.owner = p_owner AND w.ticket >= v_front RETURNING w.seen_at INTO v_seen_at;
  ELSIF p_queue THEN
    v_seen_at := {{enqueue}}(
      p_key, p_owner, p_mode, p_take, p_permits, p_ttl_ms, p_channel, v_front, v_ahead.first_ticket);
    IF NOT v_lock.crowded THEN
      UPDATE {{locks}} AS l SET crowded = true WHERE {{is_latest(l, p_key)}};
    END IF;
  END IF;

  -- Find the holder to report, and the time at which a retry is useful without a notification.
  IF v_is_own_closed THEN
    -- The owner's earlier lease lingers, or has expired and is within its lock delay.
    v_retry_at := v_own.closed_until;
  ELSIF v_is_closed THEN
    v_retry_at := v_lock.closed_until;
    v_holder := CASE WHEN v_lock.lingers OR v_lock.lease_until > v_now THEN v_lock.owner ELSE '' END;
  ELSIF v_fits_holders THEN
    -- Only the wait queue blocks the claim, until its first entry expires.
    SELECT w.seen_at + {{waiter_ttl}} INTO v_retry_at
      FROM {{queue_from(p_key, v_front)}} AS w ORDER BY w.ticket LIMIT 1;
  ELSIF v_holders.total > {{recount_threshold}} THEN
    -- Any holder represents all of them, unless they have just been counted.
    SELECT h.closed_until, CASE WHEN h.lingers OR h.lease_until > clock_timestamp() THEN h.owner END
      INTO v_retry_at, v_holder
      FROM {{holders}} AS h WHERE h.key = p_key AND h.closed_until > clock_timestamp() LIMIT 1;
    v_retry_at := coalesce(
      CASE WHEN v_holders.mode = p_mode THEN v_holders.first_end ELSE v_holders.last_end END, v_retry_at);
  ELSE
    -- The permits of the first holder to expire may be enough. Any other claim waits for the last one.
    SELECT CASE WHEN v_holders.mode = p_mode THEN min(h.closed_until) ELSE max(h.closed_until) END,
           (array_agg(h.owner ORDER BY h.fence) FILTER (WHERE h.lingers OR h.lease_until > clock_timestamp()))[1]
      INTO v_retry_at, v_holder FROM {{holders}} AS h WHERE h.key = p_key;
  END IF;
  -- A holder outlasts its lease only while a guarded transaction has locked its row.
  RETURN format('%s %s %s %s %s',
    CASE WHEN v_is_guarded OR v_retry_at <= v_now THEN 'w' ELSE 'b' END,
    greatest(0, {{ms_until(v_retry_at)}}),
    v_ahead.total,
    v_holder,
    {{entry_expiry(v_seen_at)}}) || v_notifications;
END $$;
