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
-- ARGV[8...]: the signal name, then all patterns that match it
--
-- Returns the listeners that are likely to acknowledge soon.
local call = redis.call
local base, id, letter, keep = KEYS[1], ARGV[1], ARGV[2], tonumber(ARGV[3])
local who = base .. ':who'
local time = call('TIME')
local now = time[1] * 1000 + math.floor(time[2] / 1000)
if keep > 0 then
  call('SET', base .. ':kept:' .. ARGV[8], letter, 'PX', keep)
  for i = 9, #ARGV do
    local like = base .. ':like:' .. ARGV[i]
    call('ZREMRANGEBYSCORE', like, '-inf', now)
    call('ZADD', like, now + keep, ARGV[8])
    if call('PTTL', like) < keep then
      call('PEXPIRE', like, keep)
    end
  end
end
local fields = { '#channel', '#mark', '#since' }
for i = 8, #ARGV do
  fields[#fields + 1] = '=' .. ARGV[i]
end
local awaited = {}
call('ZREMRANGEBYSCORE', who, '-inf', now)
for _, listener in ipairs(call('ZRANGE', who, 0, -1)) do
  local at, post = base .. ':at:' .. listener, base .. ':post:' .. listener
  local values = call('HMGET', at, unpack(fields))
  local isMeant = false
  for i = 4, #fields do
    isMeant = isMeant or values[i]
  end
  if values[1] and isMeant then
    if #awaited == 0 and ARGV[4] == '1' then
      call('SET', base .. ':one:' .. id, '', 'PX', 60000, 'NX')
    end
    if call('HSET', post, id, letter) == 1 and call('HINCRBY', at, '#owed', #letter) > tonumber(ARGV[7]) then
      -- the listener's next sync reveals that it has missed signals
      call('DEL', at, post)
      call('ZREM', who, listener)
    else
      call('PEXPIRE', post, call('PTTL', at))
      local heard = call('PUBLISH', values[1], values[2] .. letter)
      local since = tonumber(values[3] or now)
      if not values[3] then
        call('HSET', at, '#since', now)
      end
      local isAwake = (heard > 0 or ARGV[6] == '1') and now - since <= tonumber(ARGV[5])
      -- a unicast also waits for listeners that may recover
      if isAwake or ARGV[4] == '1' then
        awaited[#awaited + 1] = listener
      end
    end
  end
end
return awaited
