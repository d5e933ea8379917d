-- Dead-letters the message `p_id`, whatever its state.
CREATE OR REPLACE FUNCTION {{reject}}(q record, p_id text, p_cause text)
RETURNS record LANGUAGE plpgsql AS $$
DECLARE
  o record;
BEGIN
  -- admit.sql takes only the front of a backlog. The message enters as a delayed one, which has no place in its key yet.
  IF q.outbox_from < {{never}} THEN
    SELECT b.ctid AS row_id, b.*, {{place_of(b)}} AS place INTO o
      FROM {{outbox}} AS b WHERE b.id >= p_id AND b.id <= p_id ORDER BY b.id DESC LIMIT 1;
    IF o.queue = q.name THEN
      INSERT INTO {{messages}} (id, queue, shelf, spot, place, until, fence, deliveries, heads, line, turn, death, data)
      VALUES (o.id, q.name, 'l', o.pushed + o.delay, o.place, {{never}}, 0, 0, 0, o.line, o.turn, '', o.data);
      DELETE FROM {{outbox}} WHERE ctid = o.row_id;
      q := {{count}}(q, '', 'l', o.pushed + o.delay, 1);
    END IF;
  END IF;

  IF NOT EXISTS (SELECT FROM {{find_message}}(p_id) AS m WHERE m.queue = q.name) THEN
    RETURN q;
  END IF;
  -- The caller may not know the retention, so the recorded one applies.
  q.keep_dead := NULL;
  q := {{dead_letter}}(q, p_id, p_cause);
  IF q.stuck > 0 THEN
    -- A new token, so that its consumer can neither renew nor settle it.
    q.last := GREATEST(q.last + 1, q.now);
    UPDATE {{messages}} SET fence = q.last WHERE ctid = (SELECT m.row_id FROM {{find_message}}(p_id) AS m);
  END IF;
  RETURN q;
END $$;
