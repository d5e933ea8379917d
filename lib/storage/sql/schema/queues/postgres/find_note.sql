-- Finds a note by its name, through the primary key as in find_message.sql. Scanning backwards reaches the latest
-- version first while a long transaction retains the older ones.
CREATE OR REPLACE FUNCTION {{find_note}}(p_name text)
RETURNS TABLE (row_id tid, mark bigint, value text, until bigint) LANGUAGE sql STABLE AS $$
  SELECT n.ctid, n.mark, n.value, n.until
    FROM {{notes}} AS n
   WHERE n.name >= p_name AND n.name <= p_name
   ORDER BY n.name DESC LIMIT 1
$$;
