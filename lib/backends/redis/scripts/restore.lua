-- Stores a lease again that the server has forgotten in a crash, with its fencing token (ADR 57).
--
-- KEYS[1]  lock
-- KEYS[2]  last fencing token of the prefix
-- ARGV[1]  owner
-- ARGV[2]  TTL in ms
-- ARGV[3]  kind|channel, as in claim.lua
-- ARGV[4]  TTL plus lockDelay
-- ARGV[5]  the lease's fencing token
-- ARGV[6]  server time in µs since which no token may have been issued
--
-- Returns 1 if restored, otherwise 0. It leaves the last token alone, which the other holders need for their proof.
local call = redis.call
local key, owner, request, fence = KEYS[1], ARGV[1], ARGV[3], ARGV[5]
local hasEnded = call('EXISTS', key .. ':gone:' .. owner, key .. ':gone:!' .. owner) > 0
if hasEnded or tonumber(call('GET', KEYS[2]) or 0) >= tonumber(ARGV[6]) then
  return 0
end

include('state')
include('add-holders')

purge()
local mode, usage = string.sub(request, 1, 1), currentUsage()
local conflicts = mode == 'e' or mode ~= usage.mode
local tokens = {}
if usage.mode == 'e' then
  local holder, token = string.match(call('GET', key), '^(|?[^|]+)|%d+|(%d+)')
  tokens[holder] = token
elseif conflicts then
  for _, holder in ipairs(call('ZRANGE', held, '0', '-1')) do
    tokens[holder] = string.match(call('HGET', group, holder) or '', '^%d+|%d+|(%d+)')
  end
end
-- A snapshot may show earlier holders, which had ended when this lease was granted. A later one means that this lease
-- has ended.
for holder, token in pairs(tokens) do
  if holder == '|' .. owner or tonumber(token) > tonumber(fence) then
    return 0
  end
end
if conflicts then
  call('DEL', key, held, group, limits)
elseif call('ZSCORE', held, '|' .. owner) then
  return 0
elseif call('ZSCORE', held, owner) then
  removeHolder(owner)
end

if mode == 'e' then
  local ttl, request, keyTtl = ARGV[2], 'E' .. string.sub(request, 2), ARGV[4]
  include('store-lock')
else
  usage = currentUsage()
  addHolders({ owner }, fence, request, ARGV[4], usage.mode, usage.used)
end
return 1
