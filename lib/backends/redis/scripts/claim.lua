-- Grants the lock, or reports the holder and optionally joins the wait queue.
--
-- KEYS[1]  lock
-- KEYS[2]  last fencing token of the prefix
-- ARGV[1]  owner
-- ARGV[2]  TTL in ms
-- ARGV[3]  kind|channel; kind is 'e' (exclusive), 's' (shared) or 'p,take,of' (permits)
-- ARGV[4]  optional flags: 'q' to queue, 'n' to increment the token without the clock (see fence.lua), or 'qn'
-- ARGV[5]  only with a lockDelay (kind 'e+5000'): TTL plus lockDelay
--
-- Arguments are packed, because each costs the client about as much as a command here costs the server.
--
-- Returns the fencing token (prefixed with 't' if new and clock-based), 0 if the owner was abandoned, or { holder or
-- '', retry delay in ms, waiters ahead, server time at which the queue entry expires, if any }.
local call = redis.call
local key, owner, ttl, request, keyTtl = KEYS[1], ARGV[1], ARGV[2], ARGV[3], ARGV[5]

-- Fast path without closures: exclusive (101 is 'e'), free and no waiters.
local free = string.byte(request) == 101
  and call('EXISTS', key, key .. ':held', key .. ':line', key .. ':gone:' .. owner) == 0
local joinGroup

if not free then

  if call('EXISTS', key .. ':gone:' .. owner) == 1 then
    return 0
  end

  include('state')

  -- More remaining time than the lease's TTL means that the server clock was set back.
  local holder, left, kindAt = '', 0, nil
  local value = call('GET', key)
  if value then
    local lease, fence
    holder, lease, fence, kindAt = string.match(value, '^|?([^|]+)|(%d+)|(%d+)|()')
    if not fence then
      return { err = 'WRONGTYPE The key holds a text that is not a lock' }
    end
    local delay = delayOf(value)
    local longest = lease + delay
    left = call('PTTL', key)
    if left > longest then
      call('PEXPIRE', key, longest)
      left = longest
    end
    if left <= delay then
      holder = ''
    elseif string.sub(value, 1, #owner + 1) == owner .. '|' then
      request = 'E' .. string.sub(request, 2)
      include('store-lock')
      return tonumber(fence)
    end
  end

  local anyRemoved = purge()

  if holds(owner) then
    extendGroup(keyTtl or ttl)
    call('ZADD', held, now + (keyTtl or ttl), owner)
    call('HSET', group, '#seen', now)
    return tonumber(string.match(call('HGET', group, owner), '^%d+|%d+|(%d+)'))
  end
  -- The lockDelay also applies to the owner whose lease expired.
  local delayedUntil = hasDelays and call('ZSCORE', held, owner)

  -- Grant if compatible with the holders and all earlier waiters. A later claim thus never delays an earlier one, and
  -- readers do not wait for each other.
  local kind = string.match(request, '^[^|+]*')
  local entry = request .. '|' .. owner
  local rank, ahead = false, 0
  if call('EXISTS', queue) == 1 then
    rank = call('ZRANK', queue, entry)
    ahead = rank or call('ZCARD', queue)
  end
  local usage = currentUsage()
  local mode, used = usage.mode, usage.used
  local granted = not delayedUntil and (ahead == 0 or kind ~= 'e' and ahead < WINDOW) and admitQueue(usage, ahead) and admit(usage, kind)

  if granted then
    if rank then
      call('ZREM', queue, entry)
      call('ZREM', heartbeats, entry)
      local next = kind ~= 'e' and call('ZRANGE', queue, WINDOW - 1, WINDOW - 1)[1]
      if next then
        publish(string.match(next, '^[^|]*|([^|]*)|(.*)$'))
      end
    end
    if kind ~= 'e' then
      include('add-holders')

      joinGroup = function(fence)
        addHolders({ owner }, fence, request, keyTtl or ttl, mode, used)
        if anyRemoved then
          wake()
        end
      end
    end
  else
    if anyRemoved then
      wake()
    end
    local aliveUntil = nil
    if string.byte(ARGV[4] or '') == 113 then
      aliveUntil = now + HEARTBEAT_TTL_MS
      if not rank then
        local last = call('ZRANGE', queue, '-1', '-1', 'WITHSCORES')
        call('ZADD', queue, (last[2] or 0) + 1, entry)
      end
      if kindAt and string.byte(value, kindAt) == 101 then
        call('SETRANGE', key, kindAt - 1, 'E')
      end
      call('ZADD', heartbeats, aliveUntil, entry)
      call('PEXPIRE', queue, QUEUE_TTL_MS)
      call('PEXPIRE', heartbeats, QUEUE_TTL_MS)
    end

    if delayedUntil then
      return { '', delayedUntil - now, ahead, aliveUntil }
    end
    -- Blocked only by the queue: retry when its head expires.
    if admit(currentUsage(), kind) then
      local head = call('ZRANGE', queue, '0', '0')[1]
      local headExpiry = head and call('ZSCORE', heartbeats, head)
      if head and not headExpiry then
        -- Its heartbeat was evicted, so nothing else would ever remove the entry.
        headExpiry = now + HEARTBEAT_TTL_MS
        redis.pcall('ZADD', heartbeats, headExpiry, head)
        call('PEXPIRE', heartbeats, QUEUE_TTL_MS)
      end
      return { '', (headExpiry or now) - now, ahead, aliveUntil }
    end
    if not value then
      -- The first expiry may free enough permits; other modes wait for the last.
      local at = mode == string.sub(kind, 1, 1) and 0 or -1
      local next = call('ZRANGE', held, at, at, 'WITHSCORES')
      holder, left = string.gsub(next[1], '^|', ''), next[2] - now
      if hasDelays and left <= delayOf(call('HGET', group, next[1])) then
        holder = ''
      end
    end
    return { holder, left, ahead, aliveUntil }

  end
end

local time = ARGV[4] ~= 'qn' and ARGV[4] ~= 'n' and call('TIME')

include('fence')

if joinGroup then
  joinGroup(fence)
else
  if not free then
    request = 'E' .. string.sub(request, 2)
  end
  include('store-lock')
end
return fenceReply
