-- Gives this node's vote, or says who has it; with a ticket, takes or keeps a place in the line of this node.
--
-- The keys of one lock on one node. Each has an expiry, always.
--   vote             string  owner|round|ttlMs|fence|channel: who has the vote; its expiry is the lease. The fence is 0 until one
--                            is written. Behind it, where it was written with the vote: |the fence before it, or 0.
--                            '?owner|…': kept for that one for a moment. '|owner|…': it lingers.
--   vote:fence       string  the last fence that was written here
--   vote:line        zset    channel|owner of those who wait → ticket: when they came, in µs. '=channel|…': the vote may
--                            come with the message
--   vote:seen        hash    of the latter → when they last showed life|ttlMs
--   vote:gone:OWNER  string  abandoned or evicted: OWNER gets no vote any more; OWNER|ROUND: that try alone. In it, the vote
--                            that an abandoned one had
--   vote:gone:       string  there may be such marks; it is written before each, and lasts as long
--
-- KEYS[1]  the vote
-- ARGV[1]  the vote as it is wanted: owner|round|ttlMs|fence|channel. The round is which of its tries this is, so that a late
--          withdrawal takes no later vote away. This process listens to the channel at this node; it begins with a = when the
--          vote may come with a message
-- ARGV[2]  ttl in ms
-- ARGV[3]  the fence that it is to have, if none as high is known here; 0 to be told what it has to be above; '' for none
-- ARGV[4]  absent or '-': leave no trace when refused; '' to take a place, or the ticket that it has
--
-- Answers 1, when it has the vote, and that fence; a larger number, when it has the vote, and a fence has to be above that;
-- '=fence' when another one is written for it here; 0 when the owner has been abandoned; or { whose vote it is, as it is written;
-- for how long still, in ms; ticket or ''; the time in µs or 0 }.
local call = redis.call
local vote, wanted, ttl, fence = KEYS[1], ARGV[1], ARGV[2], ARGV[3]
local REMEMBERED_MS = '600000'
-- Where the last fence is not known, the time stands for it: one may be behind that by so much, in µs.
local LATE = 50000
-- Nobody comes later than now. A ticket that is ahead by more than clocks may differ, in µs, is none.
local AHEAD = 1000000

-- The usual case, free, and nobody waits or was abandoned, by one look, and with few texts made: they cost as much as commands.
local isKnown = call('EXISTS', vote, vote .. ':gone:', vote .. ':line') > 0
if not isKnown and fence == '' then
  call('SET', vote, wanted, 'PX', ttl)
  return 1
end
if not isKnown and fence ~= '0' then
  local last = call('SET', vote .. ':fence', fence, 'PX', REMEMBERED_MS, 'GET')
  local isNew
  if last then
    -- of the same length for some centuries, so texts compare as numbers do
    isNew = #last == #fence and last < fence
  else
    local time = call('TIME')
    isNew = fence + LATE >= time[1] * 1000000 + time[2]
  end
  if isNew then
    call('SET', vote, wanted .. '|' .. (last or '0'), 'PX', ttl)
    return 1
  end
  if last then
    call('SET', vote .. ':fence', last, 'PX', REMEMBERED_MS)
  else
    call('DEL', vote .. ':fence')
  end
end

local owner, round, channel = string.match(wanted, '^(.*)|(%d+)|%d+|%d+|([^|]*)$')
local ticket = ARGV[4] ~= '-' and ARGV[4]
local value
if isKnown then
  local mark = vote .. ':gone:' .. owner
  if call('EXISTS', mark, mark .. '|' .. round) > 0 then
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
    -- A lease has at most its own ttl to run. More than that means that the server's clock was set back.
    local left = call('PTTL', vote)
    if left > tonumber(longest) then
      left = tonumber(longest)
      call('PEXPIRE', vote, left)
    end
    if ticket then
      local line, place = vote .. ':line', channel .. '|' .. owner
      if ticket == '' or tonumber(ticket) > now + AHEAD then
        call('ZADD', line, 'LT', now, place)
        ticket = call('ZSCORE', line, place)
      else
        call('ZADD', line, ticket, place)
      end
      call('PEXPIRE', line, '2000')
      if string.byte(channel) == 61 then
        call('HSET', vote .. ':seen', place, now .. '|' .. ttl)
        call('PEXPIRE', vote .. ':seen', '2000')
      end
    end
    return { holder, left, ticket or '', ticket and now or '0' }
  end
end
if isKnown and ticket then
  call('ZREM', vote .. ':line', channel .. '|' .. owner)
  call('HDEL', vote .. ':seen', channel .. '|' .. owner)
end
local last = fence ~= '' and call('GET', vote .. ':fence') or '0'
local isNew = fence ~= '' and tonumber(fence) > tonumber(last) and (last ~= '0' or fence + LATE >= tonumber(now))
if isNew then
  call('SET', vote .. ':fence', fence, 'PX', REMEMBERED_MS)
end
local kept = owner .. '|' .. round .. '|' .. ttl .. '|' .. (isNew and fence or '0') .. '|' .. channel
call('SET', vote, isNew and kept .. '|' .. last or kept, 'PX', ttl)
if isNew then
  return 1
end
return tonumber(last) > tonumber(now) and last or now
