-- Returns a queue's counts: total, delayed, in flight, dead; '1' if paused; the age in ms of the oldest ready message,
-- or ''.
local dead = string.gsub(queue, ':queue$', ':dead')
expire(dead)

-- As in push.lua, a place is the middle of its priority plus (FIFO) or minus (LIFO) the push time.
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
