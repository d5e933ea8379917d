-- Commits the lock function that has produced `p_reply`, and then sends the notifications in that reply, except those for
-- the caller's own channel. This saves the caller a second request. The returned reply starts with '!' if it has done so.
--
-- A commit with a NOTIFY holds a server-wide lock. The notifications therefore get a transaction of their own, which does
-- not wait for the disk and waits only briefly for that lock. The server sends the reply before that transaction commits.
CREATE OR REPLACE PROCEDURE {{commit_and_notify}}(INOUT p_reply text, p_own_channel text)
LANGUAGE plpgsql AS $$
DECLARE
  v_lines text[] := string_to_array(p_reply, chr(10));
  v_line text;
  v_channel text;
  v_ignored text;
BEGIN
  FOR v_nth IN 2..coalesce(cardinality(v_lines), 0) LOOP
    -- In a batch, a tab and the next entry's reply may follow.
    v_line := split_part(v_lines[v_nth], chr(9), 1);
    v_channel := split_part(v_line, ' ', 1);
    CONTINUE WHEN ltrim(v_channel, '=') = p_own_channel;
    IF NOT starts_with(p_reply, '!') THEN
      COMMIT;
      p_reply := '!' || p_reply;
      -- Assignments, because PERFORM starts the executor.
      v_ignored := set_config('synchronous_commit', 'off', true) || set_config('lock_timeout', '100', true);
    END IF;
    v_ignored := pg_notify(v_channel, substr(v_line, length(v_channel) + 2));
  END LOOP;
END $$;
