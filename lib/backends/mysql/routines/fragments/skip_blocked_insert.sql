-- Opens a block whose INSERT may meet a gap lock or an uncommitted row. MariaDB then leaves the block at once. MySQL
-- cannot wait for less than a second, so the batch fails rather than wait again. It also fails if the server is
-- configured to roll back the whole transaction.
DECLARE EXIT HANDLER FOR 1205
  IF @@innodb_rollback_on_timeout OR {{now}} - v_now > 500000 THEN RESIGNAL; END IF;
/*M! SET STATEMENT innodb_lock_wait_timeout = 0 FOR */
