-- Stores the fencing token of a majority holder, if it still holds this vote and the token is the highest.
--
-- KEYS[1]  vote
-- ARGV[1]  owner
-- ARGV[2]  fencing token
-- ARGV[3]  its TTL in ms
--
-- Returns the token if stored, the negated conflicting token, or 0 if the owner does not hold the vote.
local call = redis.call
local vote, owner, fence = KEYS[1], ARGV[1], ARGV[2]
local value = call('GET', vote)
if not value or string.sub(value, 1, #owner + 1) ~= owner .. '|' then
  return '0'
end
local head, written, channel = string.match(value, '^([^|]+|%d+|%d+|)(%d+)(|.*)$')
if written ~= fence then
  local last = call('GET', vote .. ':fence')
  if last and tonumber(last) >= tonumber(fence) then
    return '-' .. last
  end
  call('SET', vote .. ':fence', fence, 'PX', ARGV[3])
  call('SET', vote, head .. fence .. channel, 'KEEPTTL')
end
return fence
