-- Removes an owner's queue entry, and leaves its vote.
--
-- The releases of earlier holders may still be on their way to this node. The entry of the newest holder therefore
-- remains for their handoff, which gives it a spare vote. Every other handoff skips it.
--
-- KEYS[1]  vote
-- ARGV[1]  owner
-- ARGV[2]  its channel on this node
-- ARGV[3]  optional: its fencing token, if it holds the lock
include('handoff')

local heartbeats, entry = vote .. ':seen', '=' .. ARGV[2] .. '|' .. ARGV[1]
local token = tonumber(ARGV[3] or '0')
local queuedToken, queuedEntry = queuedHolder()
local remains = token > 0
  and token >= (queuedToken or 0)
  and call('HGET', heartbeats, entry)
  -- A server without memory refuses the write.
  and type(redis.pcall('HSET', heartbeats, 'holder', ARGV[3] .. '|' .. entry)) == 'number'
if not remains then
  dequeue(ARGV[2], ARGV[1])
elseif queuedEntry and queuedEntry ~= entry then
  dequeue(string.match(queuedEntry, '^=([^|]*)|(.*)$'))
end
