-- Moves messages from the outbox into their queue, all at once. None of them may be due by `p_due_by` and have a key.
-- `p_ids` has `,"id"` for each.
CREATE PROCEDURE IF NOT EXISTS {{admit_batch}}(p_queue VARCHAR(200) {{ascii}}, p_due_by BIGINT, p_ids MEDIUMTEXT {{ascii}})
SQL SECURITY INVOKER
this: BEGIN
  DECLARE v_ids MEDIUMTEXT CHARACTER SET utf8mb4 DEFAULT CONCAT('[', SUBSTRING(p_ids, 2), ']');
  DECLARE v_shelf VARCHAR(32) {{ascii}};
  DECLARE v_spot, v_size BIGINT;
  DECLARE added CURSOR FOR
    SELECT m.shelf, MIN(m.spot), COUNT(*)
      FROM JSON_TABLE(v_ids, '$[*]' COLUMNS (id VARCHAR(64) {{ascii}} PATH '$')) AS t
      STRAIGHT_JOIN {{messages}} AS m FORCE INDEX (PRIMARY) ON m.id = t.id
     GROUP BY m.shelf;
  DECLARE CONTINUE HANDLER FOR NOT FOUND BEGIN END;

  IF p_ids = '' THEN
    LEAVE this;
  END IF;

  INSERT INTO {{messages}} (id, queue, shelf, spot, place, until, fence, deliveries, heads, line, turn, death, data)
  SELECT o.id, o.queue, IF({{is_due(o, p_due_by)}}, o.priority + 2, 'l'),
         IF({{is_due(o, p_due_by)}}, {{place_of(o)}}, o.pushed + o.delay), {{place_of(o)}},
         IF(o.ttl < 0, {{never}}, o.pushed + o.ttl), 0, 0, 0, o.line, o.turn, '', o.data
    FROM JSON_TABLE(v_ids, '$[*]' COLUMNS (id VARCHAR(64) {{ascii}} PATH '$')) AS t
    STRAIGHT_JOIN {{outbox}} AS o FORCE INDEX (PRIMARY) ON o.id = t.id;
  DELETE o FROM JSON_TABLE(v_ids, '$[*]' COLUMNS (id VARCHAR(64) {{ascii}} PATH '$')) AS t
    STRAIGHT_JOIN {{outbox}} AS o FORCE INDEX (PRIMARY) ON o.id = t.id;

  OPEN added;
  FETCH added INTO v_shelf, v_spot, v_size;
  WHILE v_shelf IS NOT NULL DO
    CALL {{split_gaps}}(p_queue, v_shelf, v_spot, NULL);
    CALL {{count}}(p_queue, '', v_shelf, v_spot, v_size);
    SET v_shelf = NULL;
    FETCH added INTO v_shelf, v_spot, v_size;
  END WHILE;
  CLOSE added;
END;
