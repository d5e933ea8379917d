-- Releases a lease of any mode and notifies the next waiters. With `p_linger_ms`, the key stays closed for that long.
-- Returns '1' if it is released, also by an earlier call, and '0' if the owner held nothing.
CREATE OR REPLACE FUNCTION {{release}}(p_key text, p_owner text, p_linger_ms integer)
RETURNS text LANGUAGE plpgsql AS $$
BEGIN
  RETURN coalesce(
    CASE WHEN p_linger_ms = 0 THEN {{try_release}}(p_key, p_owner) END,
    {{release_slow_path}}(p_key, p_owner, p_linger_ms));
END $$;
