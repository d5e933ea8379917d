-- Removes an owner's vote and queue entry, refuses its later claims and notifies the next waiter.
--
-- KEYS[1]  vote
-- ARGV[1]  owner
-- ARGV[2]  its channel on this node
-- ARGV[3]  tombstone TTL in ms
--
-- Returns 1 if the owner held the vote, otherwise 0.
include('handoff')

local owner = ARGV[1]
local value = call('GET', vote) or ''
local holder = string.match(value, '^(%??[^|]+)|')
dequeue(ARGV[2], owner)
if holder == owner or holder == '?' .. owner then
  call('DEL', vote)
  handOff()
end
-- The tombstone keeps the vote, so that a later withdrawal can roll back its token. A server that has no memory for the
-- tombstone also rejects the late claim.
redis.pcall('SET', vote .. ':gone:', '', 'PX', ARGV[3])
redis.pcall('SET', vote .. ':gone:' .. owner, holder == owner and value or '', 'PX', ARGV[3])
return holder == owner and 1 or 0
