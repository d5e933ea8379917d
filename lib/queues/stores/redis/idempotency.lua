-- Fragment that makes a request idempotent. ARGV 1 and 2: sender, request number. Defines `response` (set for a
-- repeated request), `isPaused`, and `lastDirect`: fence, time and id of the last direct delivery to the sender.
local number, requestField = ARGV[2], 'did:' .. ARGV[1]
local fields = call('HMGET', queue, 'last', 'paused', requestField, requestField .. '+')
local isPaused, lastDirect = fields[2], fields[4]
local response
-- true for the first operation of a sender in each second
local isNewSecond = true
last = tonumber(fields[1] or 0)
if fields[3] then
  local latest, latestS, before = string.match(fields[3], '^(%d+) (%d+) (.*)$')
  isNewSecond = latestS ~= time[1]
  if latest == number then
    response = before
    -- a write, so that replicas are waited for once more
    call('HSET', queue, requestField, fields[3])
  elseif tonumber(latest) > tonumber(number) then
    return 'late'
  end
else
  -- a new sender deletes some expired records of others
  local RETENTION_S = 60
  local sample = call('HRANDFIELD', queue, '4', 'WITHVALUES')
  for at = 1, #sample, 2 do
    local doneS = string.match(sample[at + 1], '^%d+ (%d+) ')
    if string.sub(sample[at], 1, 4) == 'did:' and doneS + RETENTION_S < tonumber(time[1]) then
      call('HDEL', queue, sample[at])
    end
  end
end

-- Stores the response, with optional further fields and values. Call before returning it.
local function saveResponse(result, ...)
  redis.call('HSET', KEYS[1], 'last', text(last), 'did:' .. ARGV[1], ARGV[2] .. ' ' .. time[1] .. ' ' .. result, ...)
end
