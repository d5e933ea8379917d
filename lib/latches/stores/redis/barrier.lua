-- Fragment shared by the barrier scripts. ARGV 1-4: party id, parties, TTL in ms, the party's round or '0'.
local id, parties, seen = ARGV[1], tonumber(ARGV[2]), tonumber(ARGV[4])
local here = key .. ':here'

-- Stores a party's result for its next poll.
local function conclude(who, kind, round, number)
  call('SET', key .. ':over:' .. who, kind .. '|' .. round .. '|' .. number, 'PX', REMEMBERED_MS)
end

local function conclusion()
  local kind, round, number = string.match(call('GET', key .. ':over:' .. id) or '', '^(%a+)|(%d+)|(%d+)$')
  return kind and { kind, round, number }
end

-- Records one result for all waiting parties and starts the next round.
local function finish(kind, round, number)
  for _, who in ipairs(call('ZRANGE', here, '0', '-1')) do
    conclude(who, kind, round, number)
  end
  call('DEL', here)
  call('HSET', key, 'round', round + 1)
  call('PEXPIRE', key, IDLE_MS)
  tell()
end

-- Removes expired parties. A lease that outlasts the caller's predates a clock step backwards and is shortened; a live
-- party soon renews it.
local function purge()
  local latest = now + ARGV[3]
  for _, who in ipairs(call('ZRANGEBYSCORE', here, latest, '+inf')) do
    call('ZADD', here, latest, who)
  end
  for _, who in ipairs(call('ZRANGEBYSCORE', here, '-inf', now)) do
    call('ZREM', here, who)
  end
end
