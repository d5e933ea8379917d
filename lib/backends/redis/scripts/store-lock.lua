-- Fragment: stores an exclusive lock, in the format that state.lua describes. Expects `call`, `key`, `owner`, `ttl`,
-- `fence`, `request` (kind|channel) and `keyTtl` (TTL plus lockDelay, or nil without one).
call('SET', key, owner .. '|' .. ttl .. '|' .. fence .. '|' .. request, 'PX', keyTtl or ttl)
