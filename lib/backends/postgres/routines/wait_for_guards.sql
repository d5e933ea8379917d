-- A trigger function that makes a change of owner respect `fenceGuard` transactions, which hold FOR KEY SHARE on the row.
--
-- It changes the key and restores it. That waits for the open guards, and makes a later guard with an older snapshot
-- recheck the row or fail. An ordinary update under FOR UPDATE does the latter only if the transaction held no weaker
-- lock on the row before.
CREATE OR REPLACE FUNCTION {{wait_for_guards}}()
RETURNS trigger LANGUAGE plpgsql {{planner_settings}} AS $$
DECLARE
  v_row tid;
BEGIN
  UPDATE {{locks}} AS l SET key = l.key || ' ' WHERE {{is_latest(l, NEW.key)}} RETURNING l.ctid INTO v_row;
  UPDATE {{locks}} AS l SET key = NEW.key WHERE l.ctid = v_row;
  RETURN NULL;
END $$;
