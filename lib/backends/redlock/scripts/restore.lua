-- Gives a holder, whose majority has just been confirmed, the vote that he lacks here; not when somebody has had a majority
-- since, as a higher fence says.
--
-- KEYS[1]  the vote
-- ARGV[1]  owner
-- ARGV[2]  ttl in ms
-- ARGV[3]  fence, or 0 without fences
-- ARGV[4]  the channel that this process listens to at this node
-- ARGV[5]  for how long the fence is remembered, in ms
--
-- Answers 1, or 0 when it is not to be had.
local call = redis.call
local vote, owner, ttl, fence = KEYS[1], ARGV[1], ARGV[2], ARGV[3]
if call('EXISTS', vote, vote .. ':gone:' .. owner) > 0 then
  return 0
end
local last = call('GET', vote .. ':fence')
if last and tonumber(last) > tonumber(fence) then
  return 0
end
call('SET', vote, owner .. '|0|' .. ttl .. '|' .. fence .. '|' .. ARGV[4], 'PX', ttl)
-- where he was refused he may have a place still
call('ZREM', vote .. ':line', ARGV[4] .. '|' .. owner, '=' .. ARGV[4] .. '|' .. owner)
call('HDEL', vote .. ':seen', '=' .. ARGV[4] .. '|' .. owner)
if fence ~= '0' then
  call('SET', vote .. ':fence', fence, 'PX', ARGV[5])
end
return 1
