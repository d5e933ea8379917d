-- Fragment that makes a request idempotent. ARGV 1 and 2: sender, request number. Defines `response` (set for a
-- repeated request), `isPaused`, and `lastDirect`: fence, time and id of the last direct delivery to the sender.
local number, did = ARGV[2], 'did:' .. ARGV[1]
local facts = call('HMGET', queue, 'last', 'paused', did, did .. '+')
local isPaused, handed = facts[2], facts[4]
local answer
-- true for the first operation of a sender in each second
local isNewSecond = true
last = tonumber(facts[1] or 0)
if facts[3] then
  local latest, latestS, before = string.match(facts[3], '^(%d+) (%d+) (.*)$')
  isNewSecond = latestS ~= time[1]
  if latest == number then
    answer = before
    -- a write, so that replicas are waited for once more
    call('HSET', queue, did, facts[3])
  elseif tonumber(latest) > tonumber(number) then
    return 'late'
  end
else
  -- a new sender deletes some expired records of others
  local REMEMBERED_S = 60
  local some = call('HRANDFIELD', queue, '4', 'WITHVALUES')
  for at = 1, #some, 2 do
    local doneS = string.match(some[at + 1], '^%d+ (%d+) ')
    if string.sub(some[at], 1, 4) == 'did:' and doneS + REMEMBERED_S < tonumber(time[1]) then
      call('HDEL', queue, some[at])
    end
  end
end

-- Stores the response, with optional further fields and values. Call before returning it.
local function remember(told, ...)
  redis.call('HSET', KEYS[1], 'last', text(last), 'did:' .. ARGV[1], ARGV[2] .. ' ' .. time[1] .. ' ' .. told, ...)
end
