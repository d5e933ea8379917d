-- Gives a vote back, or on to whoever comes next.
--
-- KEYS[1]  the vote
-- ARGV[1]  owner
-- ARGV[2]  the channel that this process listens to at this node
-- ARGV[3]  for how long it is kept from everybody still, in ms, or 0
-- ARGV[4]  the fence of the next owner
-- ARGV[5]  for how long fences are remembered, in ms, or '' where there are none
--
-- Answers 1 when it was that owner's, else 0.
local owner, lingerMs = ARGV[1], ARGV[3]
local value = redis.call('GET', KEYS[1])
local isHis = value and string.sub(value, 1, #owner + 1) == owner .. '|'
local first = isHis and redis.call('ZRANGE', KEYS[1] .. ':line', '0', '0')[1]
-- the usual case: nobody waits
if isHis and lingerMs == '0' and not first then
  return redis.call('DEL', KEYS[1])
end

include('pass-on')

if isHis then
  if lingerMs ~= '0' then
    local fence = string.match(value, '^[^|]+|%d+|%d+|(%d+)|')
    -- The expiry first: a script that has written may go on when the server is out of memory.
    call('PEXPIRE', vote, lingerMs)
    call('SET', vote, '|' .. owner .. '|0|' .. lingerMs .. '|' .. fence .. '|', 'PX', lingerMs)
  elseif not passOn(ARGV[4], ARGV[5], first) then
    call('DEL', vote)
  end
  return 1
end
-- where it was refused it may have a place still
leaveLine(ARGV[2], owner)
return value and string.sub(value, 1, #owner + 2) == '|' .. owner .. '|' and 1 or 0
