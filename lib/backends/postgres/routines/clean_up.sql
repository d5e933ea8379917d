-- Runs after a holder or waiter has left. Returns notifications for the next waiters, and clears `crowded` if the key has
-- neither waiters nor shared holders. The key's row must be locked.
CREATE OR REPLACE FUNCTION {{clean_up}}(p_key text)
RETURNS text LANGUAGE plpgsql {{planner_settings}} AS $$
#variable_conflict use_column
DECLARE
  v_is_contended boolean;
  v_notifications text := '';
BEGIN
  PERFORM {{expire_waiters}}(p_key);
  IF EXISTS (SELECT FROM {{queue_of(p_key)}} AS w) THEN
    v_is_contended := true;
    v_notifications := {{wake_waiters}}(p_key);
  ELSE
    SELECT h.total > 0 INTO v_is_contended
      FROM {{locks}} AS l, {{count_holders}}(p_key, l.owner, NULL, NULL, NULL) AS h
     WHERE {{is_latest(l, p_key)}};
  END IF;
  UPDATE {{locks}} AS l SET crowded = v_is_contended WHERE {{is_latest(l, p_key)}} AND l.crowded <> v_is_contended;
  RETURN v_notifications;
END $$;
