-- Entry routine for every operation except push.
--
-- Returns 'late' if the sender has made a later request. Otherwise the first row is
--
--   =DUE STUCK NOW HANDLED APPLIED DEAD_LETTERS MORE
--
-- with the time at which to ask again, the number of messages that found the dead-letter queue full, the time, the number
-- of messages delivered, purged or redriven, a 1 or 0 per settlement, `id,deliveries,cause;` per new dead letter, and 1 if
-- a limit cut the batch short. Each delivery follows as
--
--   ID FENCE DELIVERIES KEY DEATH DATA
--
-- where DELIVERIES has a leading zero if the previous attempt timed out.
CREATE PROCEDURE IF NOT EXISTS {{step}}(
  p_queue VARCHAR(200) {{ascii}},
  -- '' for a dead-letter queue
  p_dead_queue VARCHAR(200) {{ascii}},
  -- '' if the request needs no deduplication
  p_sender VARCHAR(32) {{ascii}}, p_request BIGINT,
  -- serve (settle and deliver), keep (renew), purge, redrive, reject, pause or resume; on a dead-letter queue also expire
  -- or reclaim
  p_action VARCHAR(8) {{ascii}},
  p_max_deliveries BIGINT, p_max_dead BIGINT, p_keep_dead BIGINT,
  p_take BIGINT, p_visibility BIGINT,
  -- for redrive
  p_max_length BIGINT, p_direction BIGINT,
  -- unused, because consumers poll
  p_waiter VARCHAR(200) {{ascii}}, p_poll BIGINT,
  p_settlement_count BIGINT, p_max_bytes BIGINT,
  -- for purge and redrive: a single dead letter, or ''; for reject: the message, whose cause is in `p_settlements` as [[cause]]
  p_id VARCHAR(64) {{ascii}},
  p_prefetch BIGINT, p_settlements JSON
) SQL SECURITY INVOKER
BEGIN
  DECLARE v_lock_timeout BIGINT DEFAULT @@SESSION.innodb_lock_wait_timeout;
  DECLARE v_sender_note VARCHAR(300) {{ascii}} DEFAULT CONCAT(p_queue, ' s', p_sender);
  DECLARE v_receives TINYINT DEFAULT p_action = 'serve' AND p_take + p_prefetch > 0;
  DECLARE v_has_expired_letters, v_is_cut_short, v_is_paused TINYINT DEFAULT FALSE;
  DECLARE v_due, v_outbox_from, v_outbox_place BIGINT DEFAULT {{never}};
  DECLARE v_handled, v_stuck BIGINT DEFAULT 0;
  DECLARE v_applied, v_dead_letters, v_saved MEDIUMTEXT {{ascii}} DEFAULT '';
  DECLARE v_now, v_last, v_dead_last, v_pushed, v_backlog, v_previous_request, v_previous_until BIGINT;
  -- The deliveries are the messages in flight until `v_hidden_until` whose tokens lie above this, up to `v_last`.
  DECLARE v_fence_before, v_hidden_until BIGINT;
  DECLARE CONTINUE HANDLER FOR NOT FOUND BEGIN END;
  DECLARE EXIT HANDLER FOR SQLEXCEPTION
  BEGIN
    ROLLBACK AND NO CHAIN NO RELEASE;
    SET SESSION innodb_lock_wait_timeout = v_lock_timeout;
    RESIGNAL;
  END;

  -- Shorter than the caller's timeout, so that a blocked request has a known outcome.
  SET SESSION innodb_lock_wait_timeout = LEAST(v_lock_timeout, 1);
  SET TRANSACTION ISOLATION LEVEL READ COMMITTED;
  START TRANSACTION;
  request: BEGIN
    -- The startup check.
    IF p_queue = '' THEN
      SELECT '';
      LEAVE request;
    END IF;

    SET v_now = {{now}};
    IF v_receives AND p_dead_queue <> '' THEN
      SELECT d.usual_from < v_now - p_keep_dead OR COALESCE(n.mark, 0) <> p_keep_dead INTO v_has_expired_letters
        FROM {{queues}} AS d LEFT JOIN {{notes}} AS n ON n.name = CONCAT(p_dead_queue, ' r')
       WHERE d.name = p_dead_queue AND d.usual > 0;
    END IF;

    -- A poll that finds nothing takes no lock and writes nothing.
    IF p_action = 'serve' AND p_settlement_count = 0 AND NOT v_has_expired_letters THEN
      SELECT o.pushed INTO v_pushed FROM {{outbox}} AS o FORCE INDEX (arrivals) WHERE o.queue = p_queue ORDER BY o.pushed LIMIT 1;
      SELECT IF(q.paused = 0 AND q.high + q.usual + q.low > 0, 0, {{due_of(q)}}) INTO v_due
        FROM {{queues}} AS q WHERE q.name = p_queue;
      SELECT n.mark INTO v_previous_request FROM {{notes}} AS n WHERE n.name = v_sender_note;
      IF v_pushed IS NULL AND v_due > v_now AND COALESCE(v_previous_request, 0) < p_request THEN
        SELECT CONCAT('=', v_due, ' 0 ', v_now, ' 0   0');
        LEAVE request;
      END IF;
    END IF;

    CALL {{lock}}(p_queue, v_last);
    SET v_now = {{now}};
    SET v_previous_request = NULL;
    SELECT n.mark, n.until, n.value INTO v_previous_request, v_previous_until, v_saved
      FROM {{notes}} AS n FORCE INDEX (PRIMARY) WHERE n.name = v_sender_note AND n.until > v_now;

    IF v_previous_request > p_request THEN
      SELECT 'late';
      LEAVE request;
    ELSEIF v_previous_request = p_request THEN
      -- The response was lost. The consumer gets the same deliveries, and asks again at once.
      SET v_fence_before = SUBSTRING_INDEX(v_saved, ' ', 1),
          v_last = SUBSTRING_INDEX(SUBSTRING_INDEX(v_saved, ' ', 2), ' ', -1),
          v_hidden_until = SUBSTRING_INDEX(SUBSTRING_INDEX(v_saved, ' ', 3), ' ', -1),
          v_applied = SUBSTRING_INDEX(SUBSTRING_INDEX(v_saved, ' ', 4), ' ', -1),
          v_dead_letters = SUBSTRING_INDEX(v_saved, ' ', -1),
          v_is_cut_short = p_take > 0,
          v_due = v_now;
    ELSE
      IF p_action IN ('pause', 'resume') THEN
        UPDATE {{queues}} SET paused = (p_action = 'pause') WHERE name = p_queue;
      END IF;
      IF p_action IN ('serve', 'purge', 'redrive', 'reject') THEN
        CALL {{admit}}(p_queue, p_dead_queue, IF(v_receives, v_now, 0), v_outbox_from);
      END IF;
      IF v_receives AND v_outbox_from < {{never}} THEN
        CALL {{admit_urgent}}(p_queue, v_now, v_outbox_from, v_outbox_place);
      END IF;
      IF v_has_expired_letters THEN
        CALL {{lock}}(p_dead_queue, v_dead_last);
        CALL {{expire}}(p_dead_queue, p_keep_dead, v_now);
      END IF;
      -- Before expired deliveries are taken back, so that a late acknowledgement still counts.
      IF p_settlement_count > 0 THEN
        CALL {{settle}}(p_queue, p_dead_queue, p_max_dead, p_keep_dead, v_now, p_max_deliveries,
                        p_settlement_count, p_settlements, v_last, v_applied, v_dead_letters, v_stuck);
      END IF;
      IF v_receives OR p_action = 'reclaim' THEN
        CALL {{reclaim}}(p_queue, p_dead_queue, p_max_dead, p_keep_dead, v_now, p_max_deliveries, v_dead_letters, v_stuck);
      END IF;
      IF p_dead_queue = '' AND (v_receives OR p_action IN ('reclaim', 'expire', 'purge')) THEN
        CALL {{expire}}(p_queue, NULL, v_now);
      END IF;

      SET v_fence_before = v_last, v_hidden_until = v_now + p_visibility;
      IF v_receives THEN
        CALL {{deliver}}(p_queue, p_dead_queue, p_max_dead, p_keep_dead, v_now, p_take, p_prefetch, p_max_bytes, p_visibility,
                         v_outbox_from, v_outbox_place, v_last, v_handled, v_is_cut_short, v_dead_letters, v_stuck);
      ELSEIF p_action = 'purge' THEN
        CALL {{purge}}(p_queue, p_take, p_id, v_handled);
      ELSEIF p_action = 'redrive' THEN
        CALL {{count_outbox}}(p_queue, v_outbox_from, p_max_length, v_backlog);
        CALL {{redrive}}(p_queue, p_dead_queue, v_now, p_take, p_id, p_max_length - v_backlog, p_direction, v_last, v_handled);
      ELSEIF p_action = 'reject' THEN
        CALL {{reject}}(p_queue, p_dead_queue, p_max_dead, v_now, p_id, JSON_UNQUOTE(JSON_EXTRACT(p_settlements, '$[0][0]')),
                        v_outbox_from, v_last, v_dead_letters, v_stuck);
      END IF;

      SELECT IF(v_is_cut_short OR v_outbox_from < {{never}}, v_now, {{due_of(q)}}), q.paused INTO v_due, v_is_paused
        FROM {{queues}} AS q WHERE q.name = p_queue;
      IF v_receives AND v_handled < p_take AND NOT v_is_paused AND v_due <= v_now THEN
        SET v_is_cut_short = TRUE;
      END IF;

      CALL {{save}}(p_queue, v_last);
      IF p_sender <> '' THEN
        CALL {{put_note}}(v_sender_note, p_request, CONCAT_WS(' ', v_fence_before, v_last, v_hidden_until, v_applied, v_dead_letters),
                          {{request_expiry(v_previous_until, v_now)}});
      END IF;
    END IF;

    SELECT CONCAT_WS(' ', CONCAT('=', v_due), v_stuck, v_now, v_handled, v_applied, v_dead_letters, v_is_cut_short)
    UNION ALL
    SELECT CONCAT(m.id, ' ', m.fence, IF(m.until = {{timed_out}}, ' 0', ' '), m.deliveries, ' ', m.turn, ' ', m.death, ' ', m.data)
      FROM {{messages}} AS m FORCE INDEX (shelves)
     WHERE m.queue = p_queue AND m.shelf = 'f' AND m.spot = v_hidden_until
       AND m.fence > v_fence_before AND m.fence <= v_last AND (p_dead_queue = '' OR m.death = '');
  END;
  COMMIT AND NO CHAIN NO RELEASE;
  SET SESSION innodb_lock_wait_timeout = v_lock_timeout;
END;
