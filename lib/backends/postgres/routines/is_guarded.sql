-- Returns whether a guard holds FOR SHARE on the key's row, as those of older releases do, and those on a table without
-- the guard trigger. For a caller that has just failed to lock the row, and that waits only for other lock requests. The
-- advisory lock keeps two callers from mistaking each other for a guard.
CREATE OR REPLACE FUNCTION {{is_guarded}}(p_key text)
RETURNS boolean LANGUAGE plpgsql AS $$
BEGIN
  PERFORM FROM {{locks}} AS l {{latest(l, p_key)}};
  IF NOT FOUND THEN
    RETURN false;
  END IF;
  PERFORM pg_advisory_xact_lock(hashtextextended('{{locks}} ' || p_key, 0));
  PERFORM FROM {{locks}} AS l {{latest(l, p_key)}} FOR SHARE SKIP LOCKED;
  IF NOT FOUND THEN
    RETURN false;
  END IF;
  PERFORM FROM {{locks}} AS l {{latest(l, p_key)}} FOR NO KEY UPDATE SKIP LOCKED;
  RETURN NOT FOUND;
END $$;
