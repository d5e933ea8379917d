-- Removes an owner's queue entry, and leaves its vote.
--
-- KEYS[1]  vote
-- ARGV[1]  owner
-- ARGV[2]  its channel on this node
include('handoff')

dequeue(ARGV[2], ARGV[1])
