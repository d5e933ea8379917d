-- Returns the required commands that the user's ACL denies. Each probe is invalid or a no-op; permissions are checked
-- first. The probe key is undeclared, because the ACL may only cover lock keys.
--
-- KEYS[1]  optional: a lock, for servers that require a key
-- ARGV[1]  channel
local name = (KEYS[1] or '{#}') .. ':allowed'
local probes = {
  { 'DEL', name },
  { 'EXISTS', name },
  { 'GET', name },
  { 'HDEL', name, 'field' },
  { 'HGET', name, 'field' },
  { 'HINCRBY', name, 'field', 'none' },
  { 'HMGET', name, 'field' },
  { 'HSET', name, 'field', 'value', 'odd' },
  { 'INCRBY', name, 'none' },
  { 'PERSIST', name },
  { 'PEXPIRE', name, 'none' },
  { 'PTTL', name },
  { 'SET', name, '', 'NONE' },
  { 'SETRANGE', name, 'none', '' },
  { 'TIME' },
  { 'ZADD', name, 'none', 'member' },
  { 'ZCARD', name },
  { 'ZCOUNT', name, 'none', 'none' },
  { 'ZRANGE', name, 'none', 'none' },
  { 'ZRANGEBYSCORE', name, 'none', 'none' },
  { 'ZRANK', name, 'member' },
  { 'ZREM', name, 'member' },
  { 'ZSCORE', name, 'member' },
  { 'PUBLISH', ARGV[1], '' },
}
local refused = {}
for _, probe in ipairs(probes) do
  local reply = redis.pcall(unpack(probe))
  local why = type(reply) == 'table' and reply.err or ''
  if string.find(why, 'run this command') or string.find(why, 'permissions to run') or string.find(why, 'channel') then
    table.insert(refused, probe[1])
  end
end
return refused
