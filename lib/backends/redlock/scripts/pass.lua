-- Releases a vote and votes on the next claim of the same process, unless another waiter is clearly earlier.
--
-- KEYS[1]             vote
-- ARGV[1] to ARGV[4]  as in vote.lua
-- ARGV[5] to ARGV[7]  the releasing owner, the next waiter's fencing token and its TTL, as in release.lua
--
-- Returns the reply of vote.lua, or { 0, reply } if there was nothing to release.
local value = redis.call('GET', KEYS[1])
local isHis = value and string.sub(value, 1, #ARGV[5] + 1) == ARGV[5] .. '|'
local first
if isHis then
  first = redis.call('ZRANGE', KEYS[1] .. ':line', '0', '0', 'WITHSCORES')[2]
  redis.call('DEL', KEYS[1])
end
-- Order within a millisecond is arbitrary anyway, so prefer the local claim, which needs no message.
if not isHis or first and tonumber(first) + 1000 < (tonumber(ARGV[4]) or math.huge) then

  include('pass-on')

  if isHis then
    passOn(ARGV[6], ARGV[7])
  else
    leaveLine(string.match(ARGV[1], '|=?([^|]*)$'), ARGV[5])
  end
end

local function claim()

  include('vote')

end
local answer = claim()
return (isHis or type(answer) == 'table' and answer.err) and answer or { 0, answer }
