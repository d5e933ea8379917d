-- Publishes a signal to its subscribers. Idempotent per signal id.
--
-- KEYS[1]: as in sync.lua
-- ARGV[1]: the signal id
-- ARGV[2]: the envelope
-- ARGV[3]: the retention in ms, or 0
-- ARGV[4]: 1 for a unicast
-- ARGV[5]: ms after which a listener with an outstanding acknowledgement is no longer awaited
-- ARGV[6]: 1 in a cluster, where PUBLISH does not count the subscribers of other nodes
-- ARGV[7]: the unacknowledged bytes at which a listener is dropped
-- ARGV[8]: 1 if an earlier attempt may still arrive
-- ARGV[9...]: the signal name, then all patterns that match it
--
-- Returns the listeners that are likely to acknowledge soon.
local call = redis.call
local base, id, envelope, retainMs = KEYS[1], ARGV[1], ARGV[2], tonumber(ARGV[3])
local indexKey = base .. ':who'
local time = call('TIME')
local now = time[1] * 1000 + math.floor(time[2] / 1000)
if retainMs > 0 then
  call('SET', base .. ':kept:' .. ARGV[9], envelope, 'PX', retainMs)
  for i = 10, #ARGV do
    local patternKey = base .. ':like:' .. ARGV[i]
    call('ZREMRANGEBYSCORE', patternKey, '-inf', now)
    call('ZADD', patternKey, now + retainMs, ARGV[9])
    if call('PTTL', patternKey) < retainMs then
      call('PEXPIRE', patternKey, retainMs)
    end
  end
end
local fields = { '#channel', '#mark', '#since' }
for i = 9, #ARGV do
  fields[#fields + 1] = '=' .. ARGV[i]
end
-- A resent unicast is claimable even without a subscriber, so that its withdrawal also covers the earlier attempt.
local claimKey = ARGV[4] == '1' and base .. ':one:' .. id
if claimKey and ARGV[8] == '1' then
  call('SET', claimKey, '', 'PX', 60000, 'NX')
end
local awaited = {}
call('ZREMRANGEBYSCORE', indexKey, '-inf', now)
for _, listener in ipairs(call('ZRANGE', indexKey, 0, -1)) do
  local listenerKey, inboxKey = base .. ':at:' .. listener, base .. ':post:' .. listener
  local values = call('HMGET', listenerKey, unpack(fields))
  local isSubscribed = false
  for i = 4, #fields do
    isSubscribed = isSubscribed or values[i]
  end
  if values[1] and isSubscribed then
    if claimKey and #awaited == 0 then
      call('SET', claimKey, '', 'PX', 60000, 'NX')
    end
    if call('HSET', inboxKey, id, envelope) == 1 and call('HINCRBY', listenerKey, '#owed', #envelope) > tonumber(ARGV[7]) then
      -- the listener's next sync reveals that it has missed signals
      call('DEL', listenerKey, inboxKey)
      call('ZREM', indexKey, listener)
    else
      call('PEXPIRE', inboxKey, call('PTTL', listenerKey))
      local receivers = call('PUBLISH', values[1], values[2] .. envelope)
      local since = tonumber(values[3] or now)
      if not values[3] then
        call('HSET', listenerKey, '#since', now)
      end
      local isResponsive = (receivers > 0 or ARGV[6] == '1') and now - since <= tonumber(ARGV[5])
      -- a unicast also waits for listeners that may recover
      if isResponsive or ARGV[4] == '1' then
        awaited[#awaited + 1] = listener
      end
    end
  end
end
return awaited
