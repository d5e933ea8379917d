-- Adds or renews a barrier party. ARGV 5 and 6: subscriber or '', a round known to have ended or '0'.
-- Returns { kind, round, number }; see `BarrierStatus`.
local over = conclusion()
if over then
  return over
end
purge()
local facts = call('HMGET', key, 'round', 'parties', 'broken', 'by')
local round = tonumber(facts[1] or 1)
local least = math.max(seen, ARGV[6] + 1)
if least > round then
  -- the server has lost the end of a round, whose parties were already released
  call('DEL', here)
  round = least
elseif seen > 0 and seen < round then
  return { 'missed', seen, 0 }
end
if tonumber(facts[3] or 0) > now then
  local by, missing = string.match(facts[4], '^(%d+)|(%d+)$')
  return { 'broken', by, missing }
end
local isThere = call('ZSCORE', here, id)
local others = call('ZCARD', here) - (isThere and 1 or 0)
if others > 0 and tonumber(facts[2]) ~= parties then
  return { 'other', round, facts[2] }
end
call('HSET', key, 'round', round, 'parties', parties)
call('PEXPIRE', key, IDLE_MS)
call('ZADD', here, now + ARGV[3], id)
if others + 1 >= parties then
  finish('passed', round, 0)
  return { 'passed', round, 0 }
end
local longest = call('ZRANGE', here, '-1', '-1', 'WITHSCORES')
call('PEXPIRE', here, longest[2] - now)
listen(ARGV[5])
return { 'waiting', round, others + 1 }
