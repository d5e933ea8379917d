-- Reserves a range of fencing tokens for local handoffs of an exclusive lock.
--
-- KEYS[1]  lock
-- KEYS[2]  last fencing token of the prefix
-- ARGV[1]  owner
-- ARGV[2]  number of tokens
--
-- Returns the first token, or 0 if the owner no longer holds the lock.
local call = redis.call
local key, owner = KEYS[1], ARGV[1]

include('check-owner')

if not isHolder then
  return '0'
end
local time = call('TIME')

include('fence')

call('INCRBY', KEYS[2], ARGV[2] - 1)
return fence
