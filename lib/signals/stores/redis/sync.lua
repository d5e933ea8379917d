-- Renews a listener (one service in one process), updates its subscriptions and returns its pending signals.
--
-- KEYS[1]  {prefix}:signals:1, the prefix of all keys of format 1:
--          :who             listener → lease expiry in ms
--          :at:<listener>   #channel, #mark: its address; #owed: unacknowledged bytes; =<pattern>: a subscription;
--                           #since: when the first envelope arrived after its last heartbeat
--          :post:<listener> id → unacknowledged envelope
--          :one:<id>        the claimant of a unicast; '' if unclaimed
--          :kept:<name>     the retained envelope
--          :like:<pattern>  matching retained name → expiry
-- ARGV     listener, channel, message prefix, lease in ms (0 unregisters), 1 to fetch unacknowledged envelopes
-- then     the number of added patterns, and for each: the maximum number of retained envelopes, the pattern
-- then     the number of removed patterns, and those patterns
-- then     per acknowledgement: signal id, the sender's channel, message
--
-- Returns { 1 if the listener was known; a digit per added pattern, 1 if new; unacknowledged envelopes; then the
-- retained envelopes of each added pattern }.
local call = redis.call
local base, listener = KEYS[1], ARGV[1]
local listenerKey, inboxKey, indexKey = base .. ':at:' .. listener, base .. ':post:' .. listener, base .. ':who'
local lease = tonumber(ARGV[4])
local time = call('TIME')
local now = time[1] * 1000 + math.floor(time[2] / 1000)
local reply = { call('HEXISTS', listenerKey, '#channel'), '', {} }
local position = 5
local function nextArg()
  position = position + 1
  return ARGV[position]
end

local function retained(name, max)
  if not string.find(name, '*', 1, true) then
    return { call('GET', base .. ':kept:' .. name) or nil }
  end
  local envelopes = {}
  local patternKey = base .. ':like:' .. name
  for _, found in ipairs(call('ZREVRANGEBYSCORE', patternKey, '+inf', '(' .. now, 'LIMIT', 0, max)) do
    envelopes[#envelopes + 1] = call('GET', base .. ':kept:' .. found) or nil
  end
  return envelopes
end

local newFlags = {}
for i = 1, tonumber(nextArg()) do
  local max, name = tonumber(nextArg()), nextArg()
  newFlags[i] = call('HSET', listenerKey, '=' .. name, 1)
  reply[i + 3] = retained(name, max)
end
reply[2] = table.concat(newFlags)
for _ = 1, tonumber(nextArg()) do
  call('HDEL', listenerKey, '=' .. nextArg())
end
while position < #ARGV do
  local id, channel, ack = nextArg(), nextArg(), nextArg()
  local size = call('HSTRLEN', inboxKey, id)
  if call('HDEL', inboxKey, id) == 1 then
    call('HINCRBY', listenerKey, '#owed', -size)
  end
  call('PUBLISH', channel, ack)
end
if lease == 0 then
  call('DEL', listenerKey, inboxKey)
  call('ZREM', indexKey, listener)
  return reply
end
call('HSET', listenerKey, '#channel', ARGV[2], '#mark', ARGV[3])
call('HDEL', listenerKey, '#since')
call('PEXPIRE', listenerKey, lease)
call('PEXPIRE', inboxKey, lease)
-- A subscriber that is missing from the index was sent nothing. The server may have evicted the index.
if call('ZADD', indexKey, now + lease, listener) == 1 then
  reply[1] = 0
end
-- the index is shared by subscribers with different TTLs
if call('PTTL', indexKey) < lease then
  call('PEXPIRE', indexKey, lease)
end
if ARGV[5] == '1' then
  reply[3] = call('HVALS', inboxKey)
end
return reply
