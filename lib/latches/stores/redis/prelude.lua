-- Fragment shared by all latch, barrier and counter scripts. All keys derive from KEYS[1] and share its cluster slot.
--
-- Format 1. `{prefix:name}` is followed by
--   :latch:1            hash    count, left, opener (the id of the creating request); expires with the latch
--   :latch:1:parts      hash    the idempotency keys counted so far
--   :barrier:1          hash    round (current), parties, broken (until, in ms), by (round|missing), maxTtl (in ms)
--   :barrier:1:here     zset    waiting party → lease expiry in ms
--   :barrier:1:over:ID  string  a party's result, for a minute: kind|round|number
--   :count:1            hash    value, fence (the highest seen)
--   :ids:1              string  the last id issued
-- and each of these by
--   :ears               zset    subscriber (channel|message) → expiry in ms
--   :calls              zset    request id → execution time in ms, for the last minute
local call, key = redis.call, KEYS[1]
local time = call('TIME')
local now = time[1] * 1000 + math.floor(time[2] / 1000)

local RETENTION_MS = 60000
-- Far longer than the polling interval, at which subscriptions are renewed.
local SUBSCRIPTION_TTL_MS = 10000
-- The expiry of unused barriers and id sequences. Rounds then restart, and ids continue from the clock.
local IDLE_MS = '604800000'

local function isRepeated(id)
  return call('ZSCORE', key .. ':calls', id)
end

local function recordRequest(id)
  local calls = key .. ':calls'
  for _, old in ipairs(call('ZRANGEBYSCORE', calls, '-inf', now - RETENTION_MS, 'LIMIT', '0', '100')) do
    call('ZREM', calls, old)
  end
  call('ZADD', calls, now, id)
  call('PEXPIRE', calls, RETENTION_MS)
end

local function subscribe(subscriber)
  if subscriber == '' then
    return
  end
  call('ZADD', key .. ':ears', now + SUBSCRIPTION_TTL_MS, subscriber)
  call('PEXPIRE', key .. ':ears', SUBSCRIPTION_TTL_MS)
end

-- Polling covers a lost notification. The timestamp makes each one unique.
local function notify()
  for _, subscriber in ipairs(call('ZRANGEBYSCORE', key .. ':ears', now, '+inf')) do
    local channel, message = string.match(subscriber, '^([^|]*)|(.*)$')
    redis.pcall('PUBLISH', channel, message .. ' ' .. time[1] .. '.' .. time[2])
  end
  call('DEL', key .. ':ears')
end
