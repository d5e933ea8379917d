-- Replaces a report, and deletes some expired ones.
--
-- KEYS[1]  hash: writer → text
-- KEYS[2]  zset: writer → expiry in ms
-- ARGV     writer, text, TTL in ms
local call = redis.call
local time = call('TIME')
local now = time[1] * 1000 + math.floor(time[2] / 1000)

-- First, so that a server that is out of memory refuses the whole script.
call('HSET', KEYS[1], ARGV[1], ARGV[2])
call('ZADD', KEYS[2], now + ARGV[3], ARGV[1])
for _, writer in ipairs(call('ZRANGEBYSCORE', KEYS[2], '-inf', now, 'LIMIT', '0', '100')) do
  call('HDEL', KEYS[1], writer)
  call('ZREM', KEYS[2], writer)
end
local ttl = math.max(call('PTTL', KEYS[2]), tonumber(ARGV[3]))
call('PEXPIRE', KEYS[1], ttl)
call('PEXPIRE', KEYS[2], ttl)
return 1
