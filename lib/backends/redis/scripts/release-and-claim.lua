-- Releases an exclusive lock and grants it to the next owner of the same process, unless another waiter is first.
--
-- KEYS[1]  lock
-- KEYS[2]  last fencing token of the prefix
-- ARGV[1]  owner
-- ARGV[2]  next owner
-- ARGV[3]  its TTL in ms
-- ARGV[4]  its request: e|channel
-- ARGV[5]  optional: 'n' to increment the token without the clock (see fence.lua)
-- ARGV[6]  only with a lockDelay (e+5000|channel): TTL plus lockDelay
--
-- Returns the next owner's token like claim.lua or, if not granted, 1 or 0 like release.lua.
local call = redis.call
local key, owner, lingerMs, alive = KEYS[1], ARGV[1], nil, nil

include('check-owner')

-- The next owner must be the queue head, or the queue empty. An abandoned owner has no entry.
local entry, head, others = ARGV[4] .. '|' .. ARGV[2], nil, nil
if isHolder and contended then
  -- Without scores: formatting one costs more than the rest of the script.
  local entries = call('ZRANGE', key .. ':beat', '0', '1')
  others = entries[2]
  head = others and call('ZRANGE', key .. ':line', '0', '0')[1] or entries[1]
end
if head and head == entry or isHolder and not head and call('EXISTS', key .. ':gone:' .. ARGV[2]) == 0 then
  local time = ARGV[5] ~= 'n' and call('TIME')

  include('fence')

  local owner, ttl, request, keyTtl = ARGV[2], ARGV[3], ARGV[4], ARGV[6]
  if others then
    request = 'E' .. string.sub(request, 2)
  end
  include('store-lock')
  if others then
    call('ZREM', key .. ':line', entry)
    call('ZREM', key .. ':beat', entry)
  elseif head then
    call('DEL', key .. ':line', key .. ':beat')
  end
  return fenceReply
end

include('release-lock')
