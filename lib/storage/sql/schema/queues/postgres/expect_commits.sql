-- Makes the consumers that wait from now on poll for transactional pushes, for the next five to ten minutes; see step.sql.
CREATE OR REPLACE FUNCTION {{expect_commits}}(q record)
RETURNS void LANGUAGE plpgsql AS $$
BEGIN
  IF NOT EXISTS (SELECT FROM {{find_note}}(q.name || ' t') AS n WHERE n.until > q.now + 300000000) THEN
    PERFORM {{put_note}}(q.name || ' t', 0, '', q.now + 600000000);
  END IF;
END $$;
