-- The usual push, before all that the others need: one message without options, into a queue without a limit whose newest is not
-- taken first; nobody waits there, or it can go with the hint as in push.lua.
if ARGV[5] == '1' and ARGV[7] == '' and ARGV[3] == '' and ARGV[4] == '' and not ARGV[9] then
  local call, queue, id = redis.call, KEYS[1], ARGV[6]
  local did, ears, message = 'did:' .. ARGV[1], queue .. ':ears', '||' .. ARGV[8]
  local facts = call('HMGET', queue, 'last', did, 'paused')
  -- a step that was done before, or one who comes new, has to be looked at
  local latest = facts[2] and string.match(facts[2], '^%d+')
  if latest and tonumber(latest) < tonumber(ARGV[2]) then
    local time, ear = call('TIME'), call('ZRANGE', ears, '0', '1', 'WITHSCORES')
    local number = string.format('%.0f', math.max((facts[1] or 0) + 1, time[1] * 1000000 + time[2]))
    local done = ARGV[2] .. ' ' .. time[1] .. ' '
    -- first, so that a server that cannot keep it tells nobody; push.lua writes the same again
    call('HSET', queue .. ':messages', id, message)
    if not ear[1] then
      call('ZADD', queue .. ':ready', number, id)
      call('HSET', queue, 'last', number, did, done)
      return ''
    end
    local nowMs = time[1] * 1000 + math.floor(time[2] / 1000)
    local channel, name, taker, visibilityMs = string.match(ear[1], '^([^|]*)|([^#]*)#([^|]*)|(%d+)$')
    local isReady = taker and not facts[3] and tonumber(ear[2]) >= nowMs
      -- of a message that may come back sooner, others who wait have to be reminded
      and (not ear[3] or tonumber(visibilityMs) >= 10000)
    if isReady and #message <= 4096 and call('EXISTS', queue .. ':ready', queue .. ':delayed') == 0 then
      local letter = name .. '#=' .. visibilityMs .. '|' .. number .. '|' .. id .. '|' .. message
      local heard = redis.pcall('PUBLISH', channel, letter)
      if type(heard) == 'number' and heard > 0 then
        call('ZREM', ears, ear[1])
        call('HSET', queue .. ':states', id, number .. '|1|' .. number .. '|')
        call('ZADD', queue .. ':flying', string.format('%.0f', nowMs + visibilityMs), id)
        call('HSET', queue, 'last', number, did, done, 'did:' .. taker .. '+', number .. ' ' .. time[1] .. ' ' .. id)
        return ''
      end
    end
  end
end
