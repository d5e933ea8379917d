-- Finds the first gap of a shelf at or after `p_from`; see split_gaps.sql. Without one, its start and end are above all
-- positions.
CREATE PROCEDURE IF NOT EXISTS {{next_gap}}(
  p_queue VARCHAR(200) {{ascii}}, p_shelf CHAR(1) {{ascii}}, p_from BIGINT, OUT p_start BIGINT, OUT p_end BIGINT
) SQL SECURITY INVOKER
BEGIN
  DECLARE v_unread VARCHAR(2000) {{ascii}};
  DECLARE v_start BIGINT;

  SET p_start = {{never}}, p_end = {{never}};
  IF p_shelf IN ('1', '2', '3') THEN
    SELECT MAX(n.value) INTO v_unread FROM {{notes}} AS n WHERE n.name = CONCAT(p_queue, ' g');
  END IF;
  WHILE v_unread <> '' DO
    SET v_start = SUBSTRING(SUBSTRING_INDEX(v_unread, ',', 1), 2);
    IF v_start >= p_from AND v_start < p_start THEN
      SET p_start = v_start, p_end = SUBSTRING_INDEX(SUBSTRING_INDEX(v_unread, ')', 1), ',', -1);
    END IF;
    SET v_unread = SUBSTRING(v_unread, LOCATE(')', v_unread) + 1);
  END WHILE;
END;
