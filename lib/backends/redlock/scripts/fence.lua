-- Writes the fence of an owner who has a majority of votes, if this vote is still his and nobody has written as high a one:
-- it would be no new one then.
--
-- KEYS[1]  the vote
-- ARGV[1]  owner
-- ARGV[2]  fence
-- ARGV[3]  for how long it is remembered, in ms
--
-- Answers the fence when it is written; with a minus, the one that is in the way; or 0 when the vote is not his.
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
