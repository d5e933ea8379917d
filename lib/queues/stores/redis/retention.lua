-- Deletes a batch of dead letters whose recorded retention has ended.
local function expire(dead)
  local call = redis.call
  local keepMs = tonumber(call('HGET', dead, 'keep') or '')
  if not keepMs then
    return
  end
  local old = call('ZRANGEBYSCORE', dead .. ':ready', '0', text(nowUs - keepMs * 1000), 'LIMIT', '0', '100')
  if #old > 0 then
    call('ZREM', dead .. ':ready', unpack(old))
    call('HDEL', dead .. ':messages', unpack(old))
    call('HDEL', dead .. ':states', unpack(old))
  end
end

-- Sets the TTL of the keys that hold no waiting message, so that a queue that falls out of use leaves nothing behind.
-- A push removes the TTL of its queue.
local function scheduleExpiry()
  -- far longer than responses must be kept
  local IDLE_MS = 3600000
  -- As in the other stores. A consumer may still hold a letter when its retention ends.
  local ABANDONED_MS = 86400000
  local call = redis.call
  local source = string.gsub(KEYS[1], ':dead$', ':queue')
  local dead = string.gsub(source, ':queue$', ':dead')
  local function setTtl(key, ttlMs)
    if ttlMs then
      call('PEXPIRE', key, text(ttlMs))
    else
      redis.pcall('PERSIST', key)
    end
  end
  local ttlMs = IDLE_MS
  if call('EXISTS', dead .. ':messages') == 1 then
    local keepMs = tonumber(call('HGET', dead, 'keep') or '')
    -- The retention of a delayed message starts when it is due.
    local dueMs = tonumber(call('ZRANGE', dead .. ':delayed', '-1', '-1', 'WITHSCORES')[2] or '0')
    ttlMs = keepMs and keepMs + ABANDONED_MS + math.max(0, math.ceil(dueMs - nowUs / 1000))
    for _, suffix in ipairs({ ':messages', ':states', ':ready', ':delayed', ':flying' }) do
      setTtl(dead .. suffix, ttlMs)
    end
  end
  setTtl(dead, call('HEXISTS', dead, 'paused') == 0 and ttlMs)
  setTtl(source, call('EXISTS', source .. ':messages') + call('HEXISTS', source, 'paused') == 0 and ttlMs)
end
