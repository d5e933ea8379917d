-- Interrupts the `sleep` of the connection that holds `v_wakeup_name`, if it is on this server. Never fails, because a
-- waiter that is not woken polls. After the server has refused a KILL, the session sends none for 10 s.
BEGIN
  -- No such connection, and no such query.
  DECLARE EXIT HANDLER FOR 1094, 1957 BEGIN END;
  DECLARE EXIT HANDLER FOR SQLEXCEPTION SET @{{name}}_wakes_from = UNIX_TIMESTAMP() + 10;
  IF IS_USED_LOCK(v_wakeup_name) IS NOT NULL AND (@{{name}}_wakes_from > UNIX_TIMESTAMP()) IS NOT TRUE THEN
    KILL QUERY IS_USED_LOCK(v_wakeup_name);
  END IF;
END;
