-- A trigger function that deletes the holders and waiters of a key whose row was deleted.
CREATE OR REPLACE FUNCTION {{delete_orphans}}()
RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
  IF TG_OP = 'TRUNCATE' THEN
    DELETE FROM {{holders}};
    DELETE FROM {{waiters}};
  ELSE
    DELETE FROM {{holders}} AS h WHERE h.key = OLD.key;
    DELETE FROM {{waiters}} AS w WHERE w.key = OLD.key;
  END IF;
  RETURN NULL;
END $$;
