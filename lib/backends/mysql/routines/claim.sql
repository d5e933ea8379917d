-- Acquires a lock or joins its wait queue. `claim_step` describes the reply.
CREATE PROCEDURE IF NOT EXISTS {{claim}}(
  {{claim_parameters}}
) SQL SECURITY INVOKER
BEGIN
  {{begin_request}};
  CALL {{claim_step}}({{claim_arguments}}, v_reply);
  {{end_request}};
END;
