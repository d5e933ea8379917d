-- Adds or renews a barrier party. ARGV 5 and 6: subscriber or '', a round known to have ended or '0'.
-- Returns { kind, round, number }; see `BarrierStatus`.
local result = savedResult()
if result then
  return result
end
-- An earlier arrival of this party may have been delayed, and must not count after its wait has ended.
local function refuse(kind, round, number)
  saveResult(id, kind, round, number)
  return { kind, round, number }
end
purge()
local fields = call('HMGET', key, 'round', 'parties', 'broken', 'by')
local round = tonumber(fields[1] or 1)
local minRound = math.max(seen, ARGV[6] + 1)
if minRound > round then
  -- the server has lost the end of a round, whose parties were already released
  call('DEL', waiting)
  round = minRound
elseif seen > 0 and seen < round then
  return refuse('missed', seen, 0)
end
if tonumber(fields[3] or 0) > now then
  local by, missing = string.match(fields[4], '^(%d+)|(%d+)$')
  return refuse('broken', by, missing)
end
local isWaiting = call('ZSCORE', waiting, id)
local others = call('ZCARD', waiting) - (isWaiting and 1 or 0)
if others > 0 and tonumber(fields[2]) ~= parties then
  return refuse('other', round, fields[2])
end
call('HSET', key, 'round', round, 'parties', parties, 'maxTtl', others > 0 and maxTtl() or ARGV[3])
call('PEXPIRE', key, IDLE_MS)
call('ZADD', waiting, now + ARGV[3], id)
if others + 1 >= parties then
  finish('passed', round, 0)
  return { 'passed', round, 0 }
end
local longest = call('ZRANGE', waiting, '-1', '-1', 'WITHSCORES')
call('PEXPIRE', waiting, longest[2] - now)
subscribe(ARGV[5])
return { 'waiting', round, others + 1 }
