-- Fragment that dead-letters messages. ARGV 4 and 5: the dead-letter capacity and retention in ms ('' for no limit).
-- Without ARGV 5, the recorded retention applies.

-- The number of messages that did not fit into the dead-letter queue.
local stuck = 0
-- `id,deliveries,cause;` of each new dead letter.
local deadLettered = ''

-- The caller must have removed the message from :ready, :delayed and :flying. If it is not the first of its key
-- (`isBehind`), the caller removes it from its position afterwards, unless it is stuck.
local function deadLetter(id, deliveries, cause, key, isBehind)
  -- the retry delay while the dead-letter queue is full
  local STUCK_MS = 10000
  local call, queue = redis.call, KEYS[1]
  local maxDead = tonumber(ARGV[4])
  local dead = string.gsub(queue, ':queue$', ':dead')
  local deadMessages, deadReady = dead .. ':messages', dead .. ':ready'
  local message = call('HGET', queue .. ':messages', id)
  if not message then
    call('HDEL', queue .. ':states', id)
    advanceKey(key)
    return
  end
  if stuck == 0 and deadLettered == '' then
    if ARGV[5] then
      call('HSET', dead, 'keep', ARGV[5])
    end
    expire(dead)
  end
  local ends, pending, data = string.match(message, '^(%d*)|([^|]*)|(.*)$')
  local failure = string.match(pending, ',(.*)') or text(deliveries) .. ',' .. cause
  local letter = '|' .. text(nowMs) .. ',' .. failure .. '|' .. data
  if maxDead and call('HLEN', deadMessages) >= maxDead then
    stuck = stuck + 1
    if pending == '' then
      call('HSET', queue .. ':messages', id, ends .. letter)
    end
    if not isBehind then
      call('ZADD', queue .. ':flying', text(nowMs + STUCK_MS), id)
    end
    return
  end
  -- unique, so that a redrive keeps their order
  local place = text(math.max((call('HGET', dead, 'last') or 0) + 1, nowUs))
  call('HSET', dead, 'last', place)
  call('HSET', deadMessages, id, letter)
  call('HSET', dead .. ':states', id, place .. '|0|' .. place .. '|' .. key)
  call('ZADD', deadReady, place, id)
  call('HDEL', queue .. ':messages', id)
  call('HDEL', queue .. ':states', id)
  deadLettered = deadLettered .. id .. ',' .. failure .. ';'
  if not isBehind then
    advanceKey(key)
  end
  wake(dead .. ':ears')
end
