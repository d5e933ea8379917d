-- Passes a vote that has come free here on to whoever has waited longest at this node, and tells him: a piece, not a script.
-- It defines `call`, `vote` (KEYS[1]), `now` and `passOn`.
--
-- Who takes it with the message has it at once, with the fence that all nodes are told. For anybody else, and for whoever has
-- shown no life for a second, the key is kept for a moment: so it is not had by whoever happens to ask first, and those who
-- wait do not take each other's votes away. Whoever hears nothing is passed over.
local call = redis.call
local vote = KEYS[1]

local KEPT_MS = 50
local MOST_DEAF = 100
local SILENT_US = 1000000

-- The time in µs, which also tells two hints to one owner apart that come by several servers of a cluster.
local function now()
  local time = call('TIME')
  return time[1] .. string.sub('00000' .. time[2], -6)
end

-- Without a fence, and for how long it is remembered ('' where there are none), the vote itself goes to nobody.
-- Who has looked at the line says who is its first. True when the vote was written anew.
local function passOn(fence, rememberedMs, first)
  local line, seen = vote .. ':line', vote .. ':seen'
  for _ = 1, MOST_DEAF do
    local place = first or call('ZRANGE', line, '0', '0')[1]
    first = nil
    if not place then
      return
    end
    local takes, channel, owner = string.match(place, '^(=?)([^|]*)|(.*)$')
    local seenAt, ttl = string.match(fence and takes == '=' and call('HGET', seen, place) or '', '^(%d+)|(%d+)$')
    call('ZREM', line, place)
    call('HDEL', seen, place)
    local nowUs = now()
    local last = ttl and nowUs - seenAt < SILENT_US and (call('GET', vote .. ':fence') or '0')
    local isHis = last and tonumber(last) < tonumber(fence)
    local news = isHis and '=' .. fence .. '|' .. nowUs .. '|' .. owner or owner .. '#' .. nowUs
    local heard = redis.pcall('PUBLISH', channel, news)
    if type(heard) == 'number' and heard > 0 then
      if isHis then
        call('SET', vote, owner .. '|0|' .. ttl .. '|' .. fence .. '|' .. channel .. '|' .. last, 'PX', ttl)
        if rememberedMs ~= '' then
          call('SET', vote .. ':fence', fence, 'PX', rememberedMs)
        end
      else
        call('SET', vote, '?' .. owner .. '|0|' .. KEPT_MS .. '|0|', 'PX', KEPT_MS)
      end
      return true
    end
  end
end

-- Ends the place of an owner, whichever way he hears of his turn.
local function leaveLine(channel, owner)
  call('ZREM', vote .. ':line', channel .. '|' .. owner, '=' .. channel .. '|' .. owner)
  call('HDEL', vote .. ':seen', '=' .. channel .. '|' .. owner)
end
