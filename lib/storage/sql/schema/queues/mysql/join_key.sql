-- Adds a message to its ordering key. It is the head if it is the key's only message; otherwise the caller stores it as
-- blocked.
CREATE PROCEDURE IF NOT EXISTS {{join_key}}(
  p_queue VARCHAR(200) {{ascii}}, p_line VARCHAR(32) {{ascii}}, p_id VARCHAR(64) {{ascii}}, p_place BIGINT,
  OUT p_is_head TINYINT
) SQL SECURITY INVOKER
BEGIN
  DECLARE v_note VARCHAR(300) {{ascii}} DEFAULT CONCAT(p_queue, ' ', p_line);
  DECLARE v_blocked_from BIGINT;

  SELECT n.mark INTO v_blocked_from FROM {{notes}} AS n WHERE n.name = v_note;
  SET p_is_head = v_blocked_from IS NULL;
  IF p_is_head THEN
    INSERT INTO {{notes}} (name, mark, value, until) VALUES (v_note, {{never}}, p_id, {{never}});
  ELSEIF p_place < v_blocked_from THEN
    UPDATE {{notes}} SET mark = p_place WHERE name = v_note;
  END IF;
END;
