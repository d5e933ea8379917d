-- Removes an owner's queue entry, and leaves its vote.
--
-- If a new holder's predecessor still has this node's vote, its release is on the way. The entry then remains for the
-- handoff of that one vote, which gives the holder a spare vote. Every other handoff skips it.
--
-- KEYS[1]  vote
-- ARGV[1]  owner
-- ARGV[2]  its channel on this node
-- ARGV[3]  optional: its fencing token, if it holds the lock
include('handoff')

local heartbeats, entry = vote .. ':seen', '=' .. ARGV[2] .. '|' .. ARGV[1]
local id, token = voteIdOf(ARGV[3] and call('GET', vote))
-- A server without memory refuses the write.
local awaitsRelease = id
  and token < tonumber(ARGV[3])
  and call('HGET', heartbeats, entry)
  and type(redis.pcall('HSET', heartbeats, '>' .. entry, id)) == 'number'
if not awaitsRelease then
  dequeue(ARGV[2], ARGV[1])
end
