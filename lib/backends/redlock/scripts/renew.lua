-- Extends votes but never grants one: a holder that lost a vote needs a majority without it.
--
-- KEYS[i]                 vote
-- ARGV[2i - 1], ARGV[2i]  owner, TTL in ms
--
-- Returns one digit per vote: 1 if the owner holds it, otherwise 0.
local call = redis.call
local results = {}
for i, vote in ipairs(KEYS) do
  local owner, ttl = ARGV[2 * i - 1], ARGV[2 * i]
  -- One key of the wrong type must not fail the batch.
  local value = redis.pcall('GET', vote)
  results[i] = '0'
  if type(value) == 'string' and string.sub(value, 1, #owner + 1) == owner .. '|' then
    -- PEXPIRE first: once a script has written, it may continue when the server is out of memory.
    call('PEXPIRE', vote, ttl)
    local round, before, rest = string.match(value, '^[^|]+|(%d+)|(%d+)(|.*)$')
    -- The holder now relies on this vote. Its round becomes 0, so that the late withdrawal of an attempt whose response
    -- was lost spares it, even if that comes from the process that has passed the lease on.
    if round ~= '0' or before ~= ttl then
      call('SET', vote, owner .. '|0|' .. ttl .. rest, 'PX', ttl)
    end
    results[i] = '1'
  end
end
return table.concat(results)
