-- Fragment: offers a free vote to this node's first waiter. Defines `call`, `vote`, `now`, `handOff` and `dequeue`.
--
-- A waiter that opted in and sent a heartbeat in the last second receives the vote in the message, with the same token
-- on all nodes. For others the key is briefly reserved, which prevents barging and split votes. Waiters without a
-- subscriber are skipped.
local call = redis.call
local vote = KEYS[1]

local KEPT_MS = 50
local MOST_DEAF = 100
local SILENT_US = 1000000

-- Time in µs. Also lets clients deduplicate notifications that arrive through several cluster nodes.
local function now()
  local time = call('TIME')
  return time[1] .. string.sub('00000' .. time[2], -6)
end

-- Without `fence`, only reserves the key. `fenceTtl` is '' if fencing is off; `first` is the queue head, if already
-- read. Returns true if the vote was overwritten.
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

-- Removes an owner's queue entry, with or without the handoff marker.
local function leaveLine(channel, owner)
  call('ZREM', vote .. ':line', channel .. '|' .. owner, '=' .. channel .. '|' .. owner)
  call('HDEL', vote .. ':seen', '=' .. channel .. '|' .. owner)
end
