-- Reads `p_entries`, a JSON array of [key, owner, TTL in ms], as a table. Only some procedures are given the TTL.
JSON_TABLE(p_entries, '$[*]' COLUMNS (
  nth FOR ORDINALITY, lock_key VARCHAR(512) {{ascii}} PATH '$[0]',
  owner VARCHAR(128) {{ascii}} PATH '$[1]', ttl_ms BIGINT PATH '$[2]' DEFAULT '0' ON EMPTY))
