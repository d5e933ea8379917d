-- Grants this node's vote, or reports its holder and optionally joins the node's wait queue.
--
-- The keys of one lock on one node, all of which expire:
--   vote             string  owner|round|ttlMs|fence|channel; expires with the lease. The fence is 0 until stored;
--                            if stored with the vote, the previous one (or 0) is appended after a '|'.
--                            '?owner|…' is briefly reserved; '|owner|…' is released but lingering.
--   vote:fence       string  last fencing token
--   vote:line        zset    wait queue: channel|owner → ticket (arrival in µs); '=channel' accepts direct handoff
--   vote:seen        hash    direct handoff entry → last heartbeat|ttlMs;
--                            'holder' → token|entry of a holder that is still queued (see dequeue.lua)
--   vote:gone:OWNER  string  tombstone of an evicted or abandoned owner (with the latter's vote);
--                            OWNER|ROUND refuses one attempt only
--   vote:gone:       string  exists while there may be tombstones; written before each
--
-- KEYS[1]  vote
-- ARGV[1]  requested value; its round identifies the attempt, so that a late withdrawal spares a newer vote
-- ARGV[2]  TTL in ms
-- ARGV[3]  proposed fencing token; 0 to query the lower bound; '' for none
-- ARGV[4]  absent or '-' not to queue, '' to get a ticket, or an existing ticket
--
-- Returns one of:
--   1         granted with the proposed token
--   n > 1     granted, but the token must exceed n
--   '=fence'  already granted with that token
--   0         the owner was abandoned
--   { holder as stored, remaining ms, ticket or '', time in µs or 0 }
local call = redis.call
local vote, wanted, ttl, fence = KEYS[1], ARGV[1], ARGV[2], ARGV[3]
local FENCE_TTL_MS = '600000'
-- Without a stored token the clock is the lower bound; a proposal may lag it by this much.
local MAX_FENCE_LAG_US = 50000
-- A ticket further in the future than clock skew explains is replaced.
local MAX_TICKET_LEAD_US = 1000000

-- Fast path: no holder, waiter or tombstone. Builds few strings, since each costs as much as a command.
local hasState = call('EXISTS', vote, vote .. ':gone:', vote .. ':line') > 0
if not hasState and fence == '' then
  call('SET', vote, wanted, 'PX', ttl)
  return 1
end
if not hasState and fence ~= '0' then
  local last = call('SET', vote .. ':fence', fence, 'PX', FENCE_TTL_MS, 'GET')
  local isNew
  if last then
    -- Tokens have equal length for centuries, so strings compare like numbers.
    isNew = #last == #fence and last < fence
  else
    local time = call('TIME')
    isNew = fence + MAX_FENCE_LAG_US >= time[1] * 1000000 + time[2]
  end
  if isNew then
    call('SET', vote, wanted .. '|' .. (last or '0'), 'PX', ttl)
    return 1
  end
  if last then
    call('SET', vote .. ':fence', last, 'PX', FENCE_TTL_MS)
  else
    call('DEL', vote .. ':fence')
  end
end

local owner, round, channel = string.match(wanted, '^(.*)|(%d+)|%d+|%d+|([^|]*)$')
local ticket = ARGV[4] ~= '-' and ARGV[4]
local value
if hasState then
  local tombstone = vote .. ':gone:' .. owner
  if call('EXISTS', tombstone, tombstone .. '|' .. round) > 0 then
    return 0
  end
  value = call('GET', vote)
end
local time = call('TIME')
local now = time[1] .. string.sub('00000' .. time[2], -6)
if value then
  local holder, longest, rest = string.match(value, '^([|?]?[^|]+)|%d+|(%d+)(|%d+|.*)$')
  if not holder then
    return { err = 'WRONGTYPE The key holds a text that is not a vote' }
  end
  local written = string.match(rest, '%d+')
  if holder == owner and written ~= '0' then
    call('SET', vote, owner .. '|' .. round .. '|' .. ttl .. rest, 'PX', ttl)
    return '=' .. written
  elseif holder ~= owner and holder ~= '?' .. owner then
    -- More remaining time than the lease's TTL means that the server clock was set back.
    local left = call('PTTL', vote)
    if left > tonumber(longest) then
      left = tonumber(longest)
      call('PEXPIRE', vote, left)
    end
    if ticket then
      local queue, entry = vote .. ':line', channel .. '|' .. owner
      if ticket == '' or tonumber(ticket) > now + MAX_TICKET_LEAD_US then
        call('ZADD', queue, 'LT', now, entry)
        ticket = call('ZSCORE', queue, entry)
      else
        call('ZADD', queue, ticket, entry)
      end
      call('PEXPIRE', queue, '2000')
      if string.byte(channel) == 61 then
        call('HSET', vote .. ':seen', entry, now .. '|' .. ttl)
        call('PEXPIRE', vote .. ':seen', '2000')
      end
    end
    return { holder, left, ticket or '', ticket and now or '0' }
  end
end
if hasState and ticket then
  call('ZREM', vote .. ':line', channel .. '|' .. owner)

  include('heartbeats')

  removeHeartbeat(channel .. '|' .. owner)
end
local last = fence ~= '' and call('GET', vote .. ':fence') or '0'
local isNew = fence ~= '' and tonumber(fence) > tonumber(last) and (last ~= '0' or fence + MAX_FENCE_LAG_US >= tonumber(now))
if isNew then
  call('SET', vote .. ':fence', fence, 'PX', FENCE_TTL_MS)
end
local record = owner .. '|' .. round .. '|' .. ttl .. '|' .. (isNew and fence or '0') .. '|' .. channel
call('SET', vote, isNew and record .. '|' .. last or record, 'PX', ttl)
if isNew then
  return 1
end
return tonumber(last) > tonumber(now) and last or now
