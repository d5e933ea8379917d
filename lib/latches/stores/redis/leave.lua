-- Removes a barrier party. ARGV[5]: how long this breaks the barrier in ms, or '0'.
-- Returns { kind, round, number }; see `BarrierStatus`.
local result = savedResult()
if result then
  return result
end
purge()
local fields = call('HMGET', key, 'round', 'parties')
local round = tonumber(fields[1] or 1)
local isWaiting = call('ZSCORE', waiting, id)
local missing = math.max(parties - call('ZCARD', waiting), 0)
call('ZREM', waiting, id)
-- a delayed arrival of this party must not count
saveResult(id, 'left', round, missing)
if isWaiting and ARGV[5] ~= '0' then
  call('HSET', key, 'broken', now + ARGV[5], 'by', round .. '|' .. missing)
  finish('broken', round, missing)
end
return { 'left', round, missing }
