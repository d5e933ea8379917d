-- Returns notifications for the first waiters that can now acquire the key. The key's row must be locked. Their number is
-- bounded, since each acquisition or release notifies more.
CREATE OR REPLACE FUNCTION {{wake_waiters}}(p_key text)
RETURNS text LANGUAGE plpgsql AS $$
#variable_conflict use_column
DECLARE
  v_summary text;
  v_waiter {{waiters}}%ROWTYPE;
  -- These three describe the holders together with the waiters that were woken so far.
  v_mode text;
  v_taken bigint;
  v_permits integer;
  v_notifications text := '';
BEGIN
  SELECT l.owner INTO v_summary FROM {{locks}} AS l
   WHERE {{is_latest(l, p_key)}} AND l.closed_until <= clock_timestamp();
  IF NOT FOUND THEN
    RETURN '';
  END IF;

  FOR v_waiter IN SELECT * FROM {{queue_of(p_key)}} AS w ORDER BY w.ticket LIMIT 64 LOOP
    IF v_taken IS NULL THEN
      SELECT h.mode, h.taken, h.permits INTO v_mode, v_taken, v_permits
        FROM {{count_holders}}(p_key, v_summary, v_waiter.mode, v_waiter.take, v_waiter.permits) AS h;
    END IF;
    EXIT WHEN v_mode IS NOT NULL AND (v_waiter.mode = 'e' OR v_waiter.mode <> v_mode);
    v_mode := v_waiter.mode;
    v_taken := v_taken + v_waiter.take;
    v_permits := least(v_permits, v_waiter.permits);
    EXIT WHEN v_waiter.mode = 'p' AND v_taken > v_permits;
    v_notifications := v_notifications || {{notification(v_waiter.channel, v_waiter.owner)}};
  END LOOP;
  RETURN v_notifications;
END $$;
