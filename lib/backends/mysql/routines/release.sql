-- Releases a lease of any mode. It wakes nobody: the next waiter polls. `release_step` describes the reply.
CREATE PROCEDURE IF NOT EXISTS {{release}}(
  p_key VARCHAR(512) {{ascii}}, p_owner VARCHAR(128) {{ascii}}, p_linger_ms BIGINT
) SQL SECURITY INVOKER
BEGIN
  {{begin_request}};
  CALL {{release_step}}(p_key, p_owner, p_linger_ms, v_reply);
  {{end_request}};
END;
