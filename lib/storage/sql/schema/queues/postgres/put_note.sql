-- Creates or replaces a note. The caller has locked the note's queue.
CREATE OR REPLACE FUNCTION {{put_note}}(p_name text, p_mark bigint, p_value text, p_until bigint)
RETURNS void LANGUAGE plpgsql AS $$
BEGIN
  UPDATE {{notes}} SET mark = p_mark, value = p_value, until = p_until
   WHERE ctid = (SELECT n.row_id FROM {{find_note}}(p_name) AS n);
  IF NOT FOUND THEN
    INSERT INTO {{notes}} (name, mark, value, until) VALUES (p_name, p_mark, p_value, p_until);
  END IF;
END $$;
