-- Fragment shared by the barrier scripts. ARGV 1-4: party id, parties, TTL in ms, the party's round or '0'.
local id, parties, seen = ARGV[1], tonumber(ARGV[2]), tonumber(ARGV[4])
local waiting = key .. ':here'

-- Stores a party's result for its next poll.
local function saveResult(party, kind, round, number)
  call('SET', key .. ':over:' .. party, kind .. '|' .. round .. '|' .. number, 'PX', RETENTION_MS)
end

local function savedResult()
  local kind, round, number = string.match(call('GET', key .. ':over:' .. id) or '', '^(%a+)|(%d+)|(%d+)$')
  return kind and { kind, round, number }
end

-- Records one result for all waiting parties and starts the next round.
local function finish(kind, round, number)
  for _, party in ipairs(call('ZRANGE', waiting, '0', '-1')) do
    saveResult(party, kind, round, number)
  end
  call('DEL', waiting)
  call('HSET', key, 'round', round + 1)
  call('PEXPIRE', key, IDLE_MS)
  notify()
end

-- The longest TTL among the caller and the parties that have arrived since none was waiting.
local function maxTtl()
  return math.max(tonumber(ARGV[3]), tonumber(call('HGET', key, 'maxTtl') or 0))
end

-- Removes expired parties. A lease that outlasts every party's TTL predates a clock step backwards and is shortened; a
-- live party soon renews it.
local function purge()
  local latest = now + maxTtl()
  for _, party in ipairs(call('ZRANGEBYSCORE', waiting, latest, '+inf')) do
    call('ZADD', waiting, latest, party)
  end
  for _, party in ipairs(call('ZRANGEBYSCORE', waiting, '-inf', now)) do
    call('ZREM', waiting, party)
  end
end
