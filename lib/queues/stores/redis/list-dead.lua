-- Reads a page of dead letters.
--   ARGV: maximum count, maximum bytes ('' for no limit), place and id of the last letter of the previous page (or '')
-- Returns the time in ms, the place of the last letter if more follow (or ''), then of each: id, key, what is in `messages`.
local limit, room, after, afterId = tonumber(ARGV[1]), tonumber(ARGV[2]) or math.huge, ARGV[3], ARGV[4]

-- Compares bytes, as a sorted set does; Lua's operators follow the server's locale.
local function wasListed(id)
  for at = 1, #id do
    local own, other = string.byte(id, at), string.byte(afterId, at) or 0
    if own ~= other then
      return own < other
    end
  end
  return true
end

local from = 0
if after ~= '' then
  from = call('ZCOUNT', dead .. ':ready', '-inf', '(' .. after)
  for _, id in ipairs(call('ZRANGEBYSCORE', dead .. ':ready', after, after)) do
    from = from + (wasListed(id) and 1 or 0)
  end
end

local reply, lastPlace = { text(nowMs), '' }, nil
local found = call('ZRANGE', dead .. ':ready', from, from + limit, 'WITHSCORES')
for at = 1, #found, 2 do
  local id = found[at]
  local message = call('HGET', dead .. ':messages', id)
  if message then
    room = room - #message
    if lastPlace and (at > 2 * limit or room < 0) then
      reply[2] = text(lastPlace)
      break
    end
    local _, _, _, key = readState(call('HGET', dead .. ':states', id) or '0|0||')
    local size = #reply
    reply[size + 1], reply[size + 2], reply[size + 3] = id, key, message
    lastPlace = found[at + 1]
  end
end
return reply
