-- Removes a barrier party. ARGV[5]: how long this breaks the barrier in ms, or '0'.
-- Returns { kind, round, number }; see `BarrierStatus`.
local over = conclusion()
if over then
  return over
end
purge()
local facts = call('HMGET', key, 'round', 'parties')
local round = tonumber(facts[1] or 1)
local isThere = call('ZSCORE', here, id)
local missing = math.max(parties - call('ZCARD', here), 0)
call('ZREM', here, id)
-- a delayed arrival of this party must not count
conclude(id, 'left', round, missing)
if isThere and ARGV[5] ~= '0' then
  call('HSET', key, 'broken', now + ARGV[5], 'by', round .. '|' .. missing)
  finish('broken', round, missing)
end
return { 'left', round, missing }
