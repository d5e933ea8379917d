-- Opens a procedure that is one READ COMMITTED transaction and returns `v_reply`. It waits at most a second for a row.
-- The session may be the application's own, so its settings are restored here on an error, and by `end_request`.
DECLARE v_reply MEDIUMTEXT CHARACTER SET ascii;
DECLARE v_saved_timeout BIGINT DEFAULT @@SESSION.innodb_lock_wait_timeout;
DECLARE v_saved_length BIGINT UNSIGNED DEFAULT @@SESSION.group_concat_max_len;
DECLARE EXIT HANDLER FOR SQLEXCEPTION
BEGIN
  {{rollback}};
  SET SESSION innodb_lock_wait_timeout = v_saved_timeout, SESSION group_concat_max_len = v_saved_length;
  RESIGNAL;
END;
SET SESSION innodb_lock_wait_timeout = LEAST(v_saved_timeout, 1),
    SESSION group_concat_max_len = CAST(GREATEST(v_saved_length, 65536) AS UNSIGNED);
SET TRANSACTION ISOLATION LEVEL READ COMMITTED;
START TRANSACTION;
