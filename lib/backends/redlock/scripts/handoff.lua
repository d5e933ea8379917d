-- Fragment: offers a free vote to this node's first waiter. Defines `call`, `vote`, `now`, `handOff` and `dequeue`.
--
-- A waiter that opted in and sent a heartbeat in the last second receives the vote in the message, with the same token
-- on all nodes. For others the key is briefly reserved, which prevents barging and split votes. Waiters without a
-- subscriber are skipped. So is a queued holder, unless an earlier holder releases the vote.
local call = redis.call
local vote = KEYS[1]

local RESERVATION_MS = 50
local MAX_SKIPPED_WAITERS = 100
local HEARTBEAT_TTL_US = 1000000

-- Time in µs. Also lets clients deduplicate notifications that arrive through several cluster nodes.
local function now()
  local time = call('TIME')
  return time[1] .. string.sub('00000' .. time[2], -6)
end

include('heartbeats')

-- Without `fence`, only reserves the key. `fenceTtl` is '' if fencing is off; `first` is the queue head, if already
-- read. Returns true if the vote was overwritten.
local function handOff(fence, fenceTtl, first)
  local queue, heartbeats = vote .. ':line', vote .. ':seen'
  for _ = 1, MAX_SKIPPED_WAITERS do
    local entry = first or call('ZRANGE', queue, '0', '0')[1]
    first = nil
    if not entry then
      return
    end
    local handoffMarker, channel, owner = string.match(entry, '^(=?)([^|]*)|(.*)$')
    local seenAt, ttl = string.match(fence and handoffMarker == '=' and call('HGET', heartbeats, entry) or '', '^(%d+)|(%d+)$')
    call('ZREM', queue, entry)
    local holderToken = removeHeartbeat(entry)
    local nowUs = now()
    local last = ttl and nowUs - seenAt < HEARTBEAT_TTL_US and (call('GET', vote .. ':fence') or '0')
    local isDirect = last and tonumber(last) < tonumber(fence)
    local message = isDirect and '=' .. fence .. '|' .. nowUs .. '|' .. owner or owner .. '#' .. nowUs
    -- Without fencing, the node stores no token, so every holder counts as an earlier one.
    local isSkipped = holderToken and not (isDirect and tonumber(last) < holderToken)
    local receivers = not isSkipped and redis.pcall('PUBLISH', channel, message)
    if type(receivers) == 'number' and receivers > 0 then
      if isDirect then
        call('SET', vote, owner .. '|0|' .. ttl .. '|' .. fence .. '|' .. channel .. '|' .. last, 'PX', ttl)
        if fenceTtl ~= '' then
          call('SET', vote .. ':fence', fence, 'PX', fenceTtl)
        end
      else
        call('SET', vote, '?' .. owner .. '|0|' .. RESERVATION_MS .. '|0|', 'PX', RESERVATION_MS)
      end
      return true
    end
  end
end

-- Removes an owner's queue entry, with or without the handoff marker.
local function dequeue(channel, owner)
  call('ZREM', vote .. ':line', channel .. '|' .. owner, '=' .. channel .. '|' .. owner)
  removeHeartbeat('=' .. channel .. '|' .. owner)
end
