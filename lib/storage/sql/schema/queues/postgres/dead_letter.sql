-- Moves a message to the dead-letter queue, whose row is always locked after that of the source queue. If there is no
-- room, the message stays hidden in its queue, keeps its cause, and is tried again after 10 seconds. One that still waits
-- for its turn in its key keeps its position instead, until deliver.sql reaches it.
CREATE OR REPLACE FUNCTION {{dead_letter}}(q record, p_id text, p_cause text)
RETURNS record LANGUAGE plpgsql AS $$
DECLARE
  d record := {{lock}}(q.dead_queue, '');
  m record;
  -- `,deliveries,cause`
  v_failure text;
BEGIN
  SELECT * INTO m FROM {{find_message}}(p_id);
  v_failure := CASE WHEN m.death = '' THEN ',' || m.deliveries || ',' || p_cause
                    ELSE substr(m.death, position(',' IN m.death)) END;
  IF q.dead_letters = '' AND q.stuck = 0 THEN
    d := {{expire}}(d, q.keep_dead);
  END IF;

  IF {{length_of(d)}} >= q.max_dead THEN
    IF m.line = '' OR m.heads = 1 THEN
      UPDATE {{messages}} SET shelf = 'f', spot = q.now + 10000000, death = q.now || v_failure WHERE ctid = m.row_id;
      q := {{count}}(q, m.shelf, 'f', q.now + 10000000, 1);
    ELSE
      UPDATE {{messages}} SET death = q.now || v_failure WHERE ctid = m.row_id;
    END IF;
    q.stuck := q.stuck + 1;
  ELSE
    d.last := GREATEST(d.last + 1, q.now);
    UPDATE {{messages}}
       SET queue = d.name, shelf = '2', spot = d.last, place = d.last, until = {{never}}, fence = d.last,
           deliveries = 0, heads = 0, death = q.now || v_failure
     WHERE ctid = m.row_id;
    d := {{count}}({{split_gaps}}(d, '2', d.last, NULL), '', '2', d.last, 1);
    q := {{count}}(q, m.shelf, '', 0, 1);
    IF m.heads = 1 THEN
      q := {{advance_key}}(q, m.line);
    END IF;
    IF q.dead_letters = '' THEN
      d := {{wake}}(d, 0);
      q.wakeups := q.wakeups || d.wakeups;
    END IF;
    q.dead_letters := q.dead_letters || m.id || v_failure || ';';
  END IF;

  PERFORM {{save}}(d);
  RETURN q;
END $$;
