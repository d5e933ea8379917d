-- Withdraws the vote of a failed attempt. After a split vote, also reserves the key for the first waiter.
--
-- KEYS[1]  vote
-- ARGV[1]  owner
-- ARGV[2]  round of the attempt
-- ARGV[3]  optional: the queue entry to keep, or '' if the attempt may still arrive
-- ARGV[4]  the entry's ticket ('' for a new one), or the tombstone TTL in ms
-- ARGV[5]  optional: '1' after a split vote
--
-- Returns 1 if the vote existed, otherwise 0.
local call = redis.call
local vote, attempt = KEYS[1], ARGV[1] .. '|' .. ARGV[2]
local value = call('GET', vote)
local found = value and string.sub(value, 1, #attempt + 1) == attempt .. '|'
if found then
  call('DEL', vote)
else
  -- An abandoned owner's vote is in its tombstone.
  value = call('GET', vote .. ':gone:' .. ARGV[1])
end
if value and string.sub(value, 1, #attempt + 1) == attempt .. '|' then
  local written, before = string.match(value, '^[^|]+|%d+|%d+|(%d+)|.*|(%d+)$')
  -- Roll back the unused token, which would prevent restoring the real holder's vote.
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
  redis.pcall('SET', vote .. ':gone:' .. attempt, '', 'PX', ARGV[4])
elseif found and ARGV[3] then
  local ticket = ARGV[4]
  if ticket == '' then
    local time = call('TIME')
    ticket = string.format('%.0f', time[1] * 1000000 + time[2])
  end
  call('ZADD', vote .. ':line', ticket, ARGV[3])
  call('PEXPIRE', vote .. ':line', '2000')
  if ARGV[5] then

    include('handoff')

    handOff()
  end
end
return found and 1 or 0
