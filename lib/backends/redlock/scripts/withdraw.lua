-- Takes back the vote of a try that came to nothing. Nobody is told, unless nobody had a majority: then all who gave their votes
-- back agree on who has waited longest, and the key is kept for that one.
--
-- KEYS[1]  the vote
-- ARGV[1]  owner
-- ARGV[2]  the round of that try
-- ARGV[3]  absent; its place in the line, which it keeps; or '' when that try may arrive yet
-- ARGV[4]  the ticket that it has there, or '' for none yet; or for how long a late arrival is refused, in ms
-- ARGV[5]  absent, or '1' when nobody had a majority
--
-- Answers 1 when there was such a vote, else 0.
local call = redis.call
local vote, mine = KEYS[1], ARGV[1] .. '|' .. ARGV[2]
local value = call('GET', vote)
local found = value and string.sub(value, 1, #mine + 1) == mine .. '|'
if found then
  call('DEL', vote)
else
  -- it may have been abandoned before
  value = call('GET', vote .. ':gone:' .. ARGV[1])
end
if value and string.sub(value, 1, #mine + 1) == mine .. '|' then
  local written, before = string.match(value, '^[^|]+|%d+|%d+|(%d+)|.*|(%d+)$')
  -- nobody has had the lock with it, and who has it gets no vote back where a later fence is known
  if before and call('GET', vote .. ':fence') == written then
    if before == '0' then
      call('DEL', vote .. ':fence')
    else
      call('SET', vote .. ':fence', before, 'KEEPTTL')
    end
  end
end
if ARGV[3] == '' then
  redis.pcall('SET', vote .. ':gone:', '', 'PX', ARGV[4])
  redis.pcall('SET', vote .. ':gone:' .. mine, '', 'PX', ARGV[4])
elseif found and ARGV[3] then
  local ticket = ARGV[4]
  if ticket == '' then
    local time = call('TIME')
    ticket = string.format('%.0f', time[1] * 1000000 + time[2])
  end
  call('ZADD', vote .. ':line', ticket, ARGV[3])
  call('PEXPIRE', vote .. ':line', '2000')
  if ARGV[5] then

    include('pass-on')

    passOn()
  end
end
return found and 1 or 0
