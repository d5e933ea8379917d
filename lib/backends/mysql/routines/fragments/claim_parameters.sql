-- The terms of a claim:
--
--   p_mode       e exclusive, s shared, p permits of a semaphore
--   p_take       how many of the semaphore's `p_permits` it needs
--   p_delay_ms   how long the key stays closed after the lease has expired (`lockDelay`)
--   p_queue      whether it joins the wait queue if it is refused
--   p_channel    not empty if it accepts a direct handoff
p_key VARCHAR(512) {{ascii}}, p_owner VARCHAR(128) {{ascii}},
p_mode CHAR(1) {{ascii}}, p_take INT, p_permits INT,
p_ttl_ms BIGINT, p_delay_ms BIGINT, p_queue TINYINT, p_channel VARCHAR(64)
