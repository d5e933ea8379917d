-- Entry routine for every operation except push.
--
-- Returns 'late' if the sender has made a later request. Otherwise the first row is
--
--   =DUE STUCK NOW HANDLED APPLIED DEAD_LETTERS MORE WAKEUP…
--
-- with the time at which to ask again, the number of messages that found the dead-letter queue full, the time, the number
-- of messages delivered, purged or redriven, a 1 or 0 per settlement, `id,deliveries,cause;` per new dead letter, 1 if a
-- limit cut the batch short, and the consumers to notify. Each delivery follows as
--
--   ID FENCE DELIVERIES KEY DEATH DATA
--
-- where DELIVERIES has a leading zero if the previous attempt timed out.
CREATE OR REPLACE FUNCTION {{step}}(
  p_queue text, p_dead_queue text,
  -- '' if the request needs no deduplication
  p_sender text, p_request bigint,
  -- serve (settle and deliver), keep (renew), purge, redrive, reject, pause, resume or expect (the commit of a
  -- transactional push); on a dead-letter queue also expire or reclaim
  p_action text,
  p_max_deliveries bigint, p_max_dead bigint, p_keep_dead bigint,
  p_take bigint, p_visibility bigint,
  -- for redrive
  p_max_length bigint, p_direction bigint,
  -- the address of a consumer that waits if there are too few messages, or '', and the time until its next poll
  p_waiter text, p_poll bigint,
  p_settlement_count bigint, p_max_bytes bigint,
  -- for purge and redrive: a single dead letter, or ''; for reject: the message, whose cause is in `p_settlements` as [[cause]]
  p_id text,
  p_prefetch bigint, p_settlements jsonb
) RETURNS SETOF text LANGUAGE plpgsql
{{planner_settings}}
AS $$
DECLARE
  v_sender_note text := p_queue || ' s' || p_sender;
  v_receives boolean := p_action = 'serve' AND p_take + p_prefetch > 0;
  v_has_expired_letters boolean := false;
  v_previous record;
  v_saved text[];
  v_now bigint;
  v_due bigint;
  -- The deliveries are the messages in flight until `v_hidden_until` whose tokens lie above this, up to `q.last`.
  v_fence_before bigint;
  v_hidden_until bigint;
  v_waiters text;
  q record;
BEGIN
  -- The startup check.
  IF p_queue = '' THEN
    RETURN NEXT '';
    RETURN;
  END IF;

  v_now := {{now}};
  IF v_receives AND p_dead_queue <> '' THEN
    SELECT d.usual > 0 AND (d.usual_from < v_now - p_keep_dead
             OR NOT EXISTS (SELECT FROM {{find_note}}(p_dead_queue || ' r') AS n WHERE n.mark = p_keep_dead))
      INTO v_has_expired_letters
      FROM {{queues}} AS d WHERE d.name >= p_dead_queue AND d.name <= p_dead_queue ORDER BY d.name DESC LIMIT 1;
  END IF;

  -- A poll that finds nothing takes no lock and writes nothing.
  IF p_action = 'serve' AND p_settlement_count = 0 AND p_waiter = '' AND v_has_expired_letters IS NOT TRUE
     AND (SELECT o.pushed FROM {{outbox}} AS o WHERE o.queue = p_queue ORDER BY o.pushed LIMIT 1) IS NULL THEN
    SELECT CASE WHEN r.paused = 0 AND r.high + r.usual + r.low > 0 THEN 0 ELSE {{due_of(r)}} END INTO v_due
      FROM {{queues}} AS r WHERE r.name >= p_queue AND r.name <= p_queue ORDER BY r.name DESC LIMIT 1;
    v_due := COALESCE(v_due, {{never}});
    IF v_due > v_now AND NOT EXISTS (SELECT FROM {{find_note}}(v_sender_note) AS n WHERE n.mark >= p_request) THEN
      RETURN NEXT concat_ws(' ', '=' || v_due, 0, v_now, 0, '', '', 0);
      RETURN;
    END IF;
  END IF;

  q := {{lock}}(p_queue, p_dead_queue);
  SELECT n.mark AS request, n.value AS response, n.until INTO v_previous
    FROM {{find_note}}(v_sender_note) AS n WHERE n.until > q.now;

  IF v_previous.request > p_request THEN
    RETURN NEXT 'late';
    RETURN;
  ELSIF v_previous.request = p_request THEN
    -- The response was lost. The consumer gets the same deliveries, and asks again at once.
    v_saved := string_to_array(v_previous.response, E'\n');
    v_fence_before := v_saved[1];
    q.last := v_saved[2];
    v_hidden_until := v_saved[3];
    q.applied := v_saved[4];
    q.dead_letters := v_saved[5];
    q.wakeups := v_saved[6];
    q.is_cut_short := p_take > 0;
    v_due := q.now;
  ELSE
    q.max_deliveries := p_max_deliveries;
    q.max_dead := p_max_dead;
    q.keep_dead := p_keep_dead;
    q.paused := CASE p_action WHEN 'pause' THEN 1 WHEN 'resume' THEN 0 ELSE q.paused END;

    IF p_action IN ('serve', 'purge', 'redrive', 'reject') THEN
      q := {{admit}}(q, CASE WHEN v_receives THEN q.now ELSE 0 END);
    END IF;
    IF v_receives AND q.outbox_from < {{never}} THEN
      q := {{admit_urgent}}(q);
    END IF;
    IF v_has_expired_letters THEN
      PERFORM {{save}}({{expire}}({{lock}}(p_dead_queue, ''), p_keep_dead));
    END IF;
    -- Before expired deliveries are taken back, so that a late acknowledgement still counts.
    IF p_settlement_count > 0 THEN
      q := {{settle}}(q, p_settlements);
    END IF;
    IF v_receives OR p_action = 'reclaim' THEN
      q := {{reclaim}}(q);
    END IF;
    IF p_dead_queue = '' AND (v_receives OR p_action IN ('reclaim', 'expire', 'purge')) THEN
      q := {{expire}}(q, NULL);
    END IF;

    v_fence_before := q.last;
    v_hidden_until := q.now + p_visibility;
    IF v_receives AND q.paused = 0 THEN
      q := {{deliver}}(q, p_take, p_prefetch, p_max_bytes, p_visibility);
    ELSIF p_action = 'purge' THEN
      q := {{purge}}(q, p_take, p_id);
    ELSIF p_action = 'redrive' THEN
      q := {{redrive}}(q, p_take, p_id, p_max_length - {{count_outbox}}(q, p_max_length), p_direction);
    ELSIF p_action = 'reject' THEN
      q := {{reject}}(q, p_id, p_settlements->0->>0);
    ELSIF p_action = 'expect' THEN
      PERFORM {{expect_commits}}(q);
      -- Wakes every consumer that does not poll for commits yet.
      WHILE v_waiters IS DISTINCT FROM q.ears LOOP
        v_waiters := q.ears;
        q := {{wake}}(q, q.now + 250000);
      END LOOP;
    END IF;

    v_due := CASE WHEN q.is_cut_short OR q.outbox_from < {{never}} THEN q.now ELSE {{due_of(q)}} END;
    IF v_receives AND q.handled < p_take AND q.paused = 0 AND v_due <= q.now THEN
      q.is_cut_short := true;
    END IF;

    IF p_waiter <> '' AND q.handled < p_take AND NOT q.is_cut_short THEN
      -- The process of a transactional push announces its commit, unless it ends first. Polling covers that gap.
      IF EXISTS (SELECT FROM {{find_note}}(p_queue || ' t') AS n WHERE n.until > q.now) THEN
        v_due := LEAST(v_due, q.now + 250000);
      END IF;
      -- Appends `next poll|address`, and drops its earlier entry and those that are a second overdue.
      q.ears := array_to_string(
        ARRAY(SELECT w.entry FROM unnest(string_to_array(q.ears, ' ')) AS w(entry)
               WHERE substr(w.entry, 18) <> p_waiter AND left(w.entry, 16)::bigint > q.now - 1000000)
          || (GREATEST(q.now, LEAST(v_due, q.now + p_poll)) || '|' || p_waiter), ' ');
    ELSIF q.high + q.usual + q.low > 0 AND q.paused = 0 AND p_action IN ('serve', 'redrive', 'resume', 'purge', 'reject') THEN
      q := {{wake}}(q, 0);
    END IF;
    IF q.scheduled < {{never}} THEN
      q := {{wake}}(q, q.scheduled);
    END IF;

    PERFORM {{save}}(q);
    IF p_sender <> '' THEN
      PERFORM {{put_note}}(v_sender_note, p_request,
        concat_ws(E'\n', v_fence_before, q.last, v_hidden_until, q.applied, q.dead_letters, q.wakeups),
        {{request_expiry(v_previous.until, q.now)}});
    END IF;
  END IF;

  RETURN NEXT concat_ws(' ', '=' || v_due, q.stuck, q.now, q.handled, q.applied, q.dead_letters, q.is_cut_short::int) || q.wakeups;
  IF v_receives AND q.last > v_fence_before THEN
    RETURN QUERY
      SELECT concat_ws(' ', m.id, m.fence, CASE m.until WHEN {{timed_out}} THEN '0' ELSE '' END || m.deliveries, m.turn, m.death, m.data)
        FROM {{messages}} AS m
       WHERE m.queue = p_queue AND m.shelf = 'f' AND m.spot = v_hidden_until
         AND m.fence > v_fence_before AND m.fence <= q.last AND (p_dead_queue = '' OR m.death = '');
  END IF;
END $$;
