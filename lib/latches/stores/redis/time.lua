-- What the other scripts begin with: a piece, not a script. KEYS[1] is the key that all others are derived from; in a
-- cluster they are together, because of the `{tag}` in it.
--
-- Format 1. `{prefix:name}` is followed by
--   :latch:1      hash     count, left, opener (the id of the step that opened it). Its expiry is the latch's ttl.
--   :latch:1:parts  hash   what was counted by its own name
--   :barrier:1    hash     round (that people wait for), parties, broken (until when, in ms), by (round|missing)
--   :barrier:1:here  zset  who waits → until when its lease lasts, in ms
--   :barrier:1:over:ID  string  what became of an arrival, for a minute: kind|round|number
--   :count:1      hash     value, fence (the highest that was seen)
--   :ids:1        string   the last id that was given out
-- and each of these by
--   :ears         zset     who waits to be told: channel|message → until, in ms
--   :calls        zset     ids of steps that were carried out in the last minute → when, in ms
local call, key = redis.call, KEYS[1]
local time = call('TIME')
local now = time[1] * 1000 + math.floor(time[2] / 1000)

local REMEMBERED_MS = 60000
-- Far longer than the polling interval, at which subscriptions are renewed.
local EAR_MS = 10000
-- The expiry of unused barriers and id sequences. Rounds then restart, and ids continue from the clock.
local IDLE_MS = '604800000'

local function isRepeated(id)
  return call('ZSCORE', key .. ':calls', id)
end

local function remember(id)
  local calls = key .. ':calls'
  for _, old in ipairs(call('ZRANGEBYSCORE', calls, '-inf', now - REMEMBERED_MS, 'LIMIT', '0', '100')) do
    call('ZREM', calls, old)
  end
  call('ZADD', calls, now, id)
  call('PEXPIRE', calls, REMEMBERED_MS)
end

local function listen(ear)
  if ear == '' then
    return
  end
  call('ZADD', key .. ':ears', now + EAR_MS, ear)
  call('PEXPIRE', key .. ':ears', EAR_MS)
end

-- Polling covers a lost notification. The timestamp makes each one unique.
local function tell()
  for _, ear in ipairs(call('ZRANGEBYSCORE', key .. ':ears', now, '+inf')) do
    local channel, message = string.match(ear, '^([^|]*)|(.*)$')
    redis.pcall('PUBLISH', channel, message .. ' ' .. time[1] .. '.' .. time[2])
  end
  call('DEL', key .. ':ears')
end
