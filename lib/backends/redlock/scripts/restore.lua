-- Restores a missing vote of a holder that a majority just confirmed, unless a higher token shows a newer holder.
--
-- KEYS[1]  vote
-- ARGV[1]  owner
-- ARGV[2]  TTL in ms
-- ARGV[3]  fencing token, or 0 if fencing is off
-- ARGV[4]  the owner's channel on this node
-- ARGV[5]  TTL of the token in ms
--
-- Returns 1 if restored, otherwise 0.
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
-- The owner may still be queued on a node that refused it.
call('ZREM', vote .. ':line', ARGV[4] .. '|' .. owner, '=' .. ARGV[4] .. '|' .. owner)

include('heartbeats')

removeHeartbeat('=' .. ARGV[4] .. '|' .. owner)
if fence ~= '0' then
  call('SET', vote .. ':fence', fence, 'PX', ARGV[5])
end
return 1
