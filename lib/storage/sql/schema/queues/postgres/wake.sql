-- Chooses one waiting consumer and moves it from `ears` to the wake-ups of the response. The caller notifies it after the
-- commit, because commits with a NOTIFY run one at a time across the server.
--
-- For a message that is ready (`p_due` = 0), this is the longest waiter. For one that is due later, it is the consumer
-- whose next poll is latest and would miss it.
CREATE OR REPLACE FUNCTION {{wake}}(q record, p_due bigint)
RETURNS record LANGUAGE plpgsql AS $$
DECLARE
  v_waiters text[] := string_to_array(q.ears, ' ');
  w record;
BEGIN
  IF q.ears = '' THEN
    RETURN q;
  END IF;

  FOR w IN
    SELECT t.entry, left(t.entry, 16)::bigint AS next_poll, substr(t.entry, 18) AS address,
           '=' || split_part(t.entry, '|', 2) AS presence
      FROM unnest(v_waiters) WITH ORDINALITY AS t(entry, n)
     WHERE left(t.entry, 16)::bigint > p_due
     ORDER BY CASE WHEN p_due = 0 THEN t.n ELSE -left(t.entry, 16)::bigint END
  LOOP
    v_waiters := array_remove(v_waiters, w.entry);
    -- A consumer is gone if its poll is a second overdue, or it has released the advisory lock of its channel.
    CONTINUE WHEN w.next_poll <= q.now - 1000000;
    CONTINUE WHEN pg_try_advisory_xact_lock_shared({{advisory_key(w.presence)}});
    q.wakeups := q.wakeups || ' ' || w.address;
    EXIT;
  END LOOP;
  q.ears := array_to_string(v_waiters, ' ');
  RETURN q;
END $$;
