-- Renews leases. `renew_step` describes the reply.
CREATE PROCEDURE IF NOT EXISTS {{renew}}(p_entries JSON)
SQL SECURITY INVOKER
BEGIN
  {{begin_request}};
  CALL {{renew_step}}(p_entries, v_reply);
  {{end_request}};
END;
