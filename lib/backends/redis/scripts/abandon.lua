-- Removes an owner's queue entry and lease, refuses its later claims and wakes the next waiters.
--
-- KEYS[1]  lock
-- ARGV[1]  owner
-- ARGV[2]  queue entry: kind|channel|owner
-- ARGV[3]  tombstone TTL in ms
--
-- Returns 1.
local call = redis.call
local key, owner, entry = KEYS[1], ARGV[1], ARGV[2]
local value = call('GET', key)

include('state')

if value and string.sub(value, 1, #owner + 1) == owner .. '|' and call('PTTL', key) > delayOf(value) then
  call('DEL', key)
end
purge()
if holds(owner) then
  removeHolder(owner)
end
if call('ZREM', queue, entry) == 0 then
  -- Another client may have queued this owner. An entry further back simply expires, since its claims are refused.
  for _, other in ipairs(call('ZRANGE', queue, '0', 2 * WINDOW)) do
    if string.match(other, '[^|]*$') == owner then
      entry = other
      call('ZREM', queue, entry)
    end
  end
end
call('ZREM', heartbeats, entry)
-- A server that has no memory for the tombstone also rejects the late claim.
redis.pcall('SET', key .. ':gone:' .. owner, '', 'PX', ARGV[3])
wake()
return 1
