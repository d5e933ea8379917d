-- Fragment: grants a free lock to the queue head by message, which saves it a round trip. Expects `call`, `key` and the
-- last fencing token in KEYS[2].
--
-- Only for exclusive entries that opted in with their TTL: 'e|=30000=channel'. The message carries the entry's expiry,
-- which tells the waiter which of its heartbeats preceded the lease.
--
-- `alive` holds up to two entries with the oldest heartbeats, with scores; a sole entry is the head. Returns true if a
-- subscriber received the lock. The first write is a delete, which is accepted even when out of memory.
local function handOff(alive)
  local queue, heartbeats = key .. ':line', key .. ':beat'
  local head, aliveUntil, ticket = alive[1], alive[2], 1
  if alive[3] then
    local front = call('ZRANGE', queue, '0', '0', 'WITHSCORES')
    head, ticket = front[1], front[2]
    aliveUntil = head and call('ZSCORE', heartbeats, head)
  end
  local ttl, channel, owner = string.match(head or '', '^e|=(%d+)=([^|]*)|(.*)$')
  if not owner or not aliveUntil then
    return false
  end
  local time = call('TIME')
  local left = aliveUntil - time[1] * 1000 - math.floor(time[2] / 1000)
  if left < 1 or left > 3000 or call('EXISTS', key .. ':gone:' .. owner) == 1 then
    return false
  end
  if alive[3] then
    call('ZREM', queue, head)
    call('ZREM', heartbeats, head)
  else
    call('DEL', queue, heartbeats)
  end

  include('fence')

  local receivers = redis.pcall('PUBLISH', channel, '=' .. fence .. '|' .. aliveUntil .. '|' .. owner)
  if type(receivers) == 'number' and receivers > 0 then
    local request, keyTtl = (alive[3] and 'E|=' or 'e|=') .. ttl .. '=' .. channel, nil
    include('store-lock')
    return true
  end
  call('ZADD', queue, ticket, head)
  call('ZADD', heartbeats, aliveUntil, head)
  call('PEXPIRE', queue, '2000')
  call('PEXPIRE', heartbeats, '2000')
  return false
end
