-- Creates or replaces a note. The caller has locked the note's queue.
CREATE PROCEDURE IF NOT EXISTS {{put_note}}(
  p_name VARCHAR(300) {{ascii}}, p_mark BIGINT, p_value MEDIUMTEXT {{ascii}}, p_until BIGINT
) SQL SECURITY INVOKER
BEGIN
  INSERT INTO {{notes}} (name, mark, value, until) VALUES (p_name, p_mark, p_value, p_until)
      ON DUPLICATE KEY UPDATE mark = p_mark, value = p_value, until = p_until;
END;
