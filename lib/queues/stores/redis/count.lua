-- Answers how many messages are inside, delayed and in flight, how many dead letters there are, a '1' when it is paused, and for how
-- many ms the oldest of those has waited that can be taken now, or ''.
local dead = string.gsub(queue, ':queue$', ':dead')
expire(dead)

-- Places are those of push.lua: the time of the push after or, with the newest first, before the middle of its priority.
local PRIORITY = 4000000000000000
local oldestUs
if call('EXISTS', ready) == 1 then
  for priority = -1, 1 do
    local middle = priority * PRIORITY
    local from, upTo, downTo = '(' .. text(middle), text(middle + PRIORITY / 2), text(middle - PRIORITY / 2)
    for _, found in ipairs({
      call('ZRANGEBYSCORE', ready, from, upTo, 'WITHSCORES', 'LIMIT', '0', '1'),
      call('ZREVRANGEBYSCORE', ready, from, downTo, 'WITHSCORES', 'LIMIT', '0', '1'),
    }) do
      if found[2] then
        oldestUs = math.min(oldestUs or nowUs, math.abs(found[2] - middle))
      end
    end
  end
end

return {
  call('HLEN', messages),
  call('ZCARD', queue .. ':delayed'),
  call('ZCARD', queue .. ':flying'),
  call('HLEN', dead .. ':messages'),
  call('HGET', queue, 'paused') or '0',
  oldestUs and text(math.floor((nowUs - oldestUs) / 1000)) or '',
}
