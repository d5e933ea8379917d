-- Moves up to `p_limit` dead letters, or the one named `p_id`, to the end of their queue. `q.handled` counts them, and is
-- -1 if there is no room for `p_id`.
CREATE OR REPLACE FUNCTION {{redrive}}(q record, p_limit bigint, p_id text, p_max_length bigint, p_direction bigint)
RETURNS record LANGUAGE plpgsql AS $$
DECLARE
  d record := {{lock}}(q.dead_queue, '');
  v_room bigint := GREATEST(p_max_length - {{length_of(q)}}, 0);
  v_ids text[];
  v_id text;
BEGIN
  IF p_id = '' THEN
    v_ids := ARRAY(SELECT m.id FROM {{messages}} AS m WHERE m.queue = d.name AND m.shelf = '2' AND m.spot >= d.usual_from
                    ORDER BY m.spot LIMIT LEAST(p_limit, v_room));
  ELSE
    v_ids := ARRAY(SELECT m.id FROM {{find_message}}(p_id) AS m WHERE m.queue = d.name AND m.shelf = '2');
  END IF;
  IF cardinality(v_ids) > v_room THEN
    q.handled := -1;
    RETURN q;
  END IF;

  FOREACH v_id IN ARRAY v_ids LOOP
    -- It enters as a due message, with a new token that no consumer from before its death can settle.
    q.last := GREATEST(q.last + 1, q.now);
    UPDATE {{messages}}
       SET queue = q.name, shelf = 'l', place = p_direction * q.last, fence = q.last, deliveries = 0, until = {{never}}, death = ''
     WHERE ctid = (SELECT m.row_id FROM {{find_message}}(v_id) AS m);
    q := {{enqueue}}({{count}}(q, '', 'l', {{never}}, 1), v_id);
  END LOOP;

  q.handled := cardinality(v_ids);
  d := {{count}}(d, '2', '', 0, q.handled);
  PERFORM {{save}}({{seek}}(d, '2', d.usual_from));
  RETURN q;
END $$;
