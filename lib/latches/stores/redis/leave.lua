-- ARGV  …, for how long the barrier is broken by it, in ms, or '0'
-- Answers { kind, round, number }: see `Standing`.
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
-- an arrival of its own that is late is not to count any more
conclude(id, 'left', round, missing)
if isThere and ARGV[5] ~= '0' then
  call('HSET', key, 'broken', now + ARGV[5], 'by', round .. '|' .. missing)
  finish('broken', round, missing)
end
return { 'left', round, missing }
