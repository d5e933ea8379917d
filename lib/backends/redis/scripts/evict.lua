-- Removes and notifies all holders, then wakes the next waiters.
--
-- KEYS[1]  lock
-- ARGV[1]  idempotency key, so that a resend cannot evict the next holder
-- ARGV[2]  its TTL in ms
--
-- Returns 1, or 0 if the lock was free.
local call = redis.call
local key = KEYS[1]
local tombstone = key .. ':gone:' .. ARGV[1]
local previousResult = call('GET', tombstone)
if previousResult then
  return tonumber(previousResult)
end

include('state')

purge()
local value = call('GET', key)
local found = call('DEL', key)
if value then
  local owner, channel = string.match(value, '^([^|]+)|%d+|%d+|[^|]*|(.*)$')
  if owner then
    publish(channel, '!' .. owner)
  end
end
for _, owner in ipairs(call('ZRANGE', held, '0', '-1')) do
  local channel = string.match(call('HGET', group, owner) or '', '^%d+|%d+|%d+|[^|]*|(.*)$')
  if channel and string.sub(owner, 1, 1) ~= '|' then
    publish(channel, '!' .. owner)
  end
  found = 1
end
call('DEL', held, group, limits)
redis.pcall('SET', tombstone, found, 'PX', ARGV[2])
wake()
return found
