-- Passes `claim_parameters` on.
p_key, p_owner, p_mode, p_take, p_permits, p_ttl_ms, p_delay_ms, p_queue, p_channel
