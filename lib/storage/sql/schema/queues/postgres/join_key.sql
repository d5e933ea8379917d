-- Adds a message to its ordering key. Returns true if it is the key's only message, and so its head; otherwise the caller
-- stores it as blocked.
CREATE OR REPLACE FUNCTION {{join_key}}(p_queue text, p_line text, p_id text, p_place bigint)
RETURNS boolean LANGUAGE plpgsql AS $$
DECLARE
  v_key record;
BEGIN
  SELECT n.row_id, n.mark AS blocked_from INTO v_key FROM {{find_note}}(p_queue || ' ' || p_line) AS n;
  IF NOT FOUND THEN
    INSERT INTO {{notes}} (name, mark, value, until) VALUES (p_queue || ' ' || p_line, {{never}}, p_id, {{never}});
    RETURN true;
  END IF;
  IF p_place < v_key.blocked_from THEN
    UPDATE {{notes}} SET mark = p_place WHERE ctid = v_key.row_id;
  END IF;
  RETURN false;
END $$;
