-- Releases the lock if the owner still holds it, and wakes the next waiters.
--
-- KEYS[1]  lock
-- KEYS[2]  last fencing token; unused in a cluster, which has no direct handoff
-- ARGV[1]  owner
-- ARGV[2]  optional: ms for which the lock stays unavailable (lingers)
--
-- Returns 1 if released, otherwise 0.
local call = redis.call
local key, owner, lingerMs, alive = KEYS[1], ARGV[1], ARGV[2], nil

include('check-owner')
include('release-lock')
