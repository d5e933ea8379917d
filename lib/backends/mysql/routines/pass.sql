-- Releases the lease of `p_holder` and claims the same key. Returns the replies of `release` and `claim`.
CREATE PROCEDURE IF NOT EXISTS {{pass}}(
  p_holder VARCHAR(128) {{ascii}},
  {{claim_parameters}}
) SQL SECURITY INVOKER
BEGIN
  DECLARE v_released MEDIUMTEXT CHARACTER SET ascii;
  {{begin_request}};
  CALL {{release_step}}(p_key, p_holder, 0, v_released);
  CALL {{claim_step}}({{claim_arguments}}, v_reply);
  SET v_reply = CONCAT(v_released, ' ', v_reply);
  {{end_request}};
END;
