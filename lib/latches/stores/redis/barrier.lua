-- What the steps at a barrier share: a piece, not a script.
-- ARGV  id of the arrival, parties, ttl in ms, the round in which it was seen or '0', …
local id, parties, seen = ARGV[1], tonumber(ARGV[2]), tonumber(ARGV[4])
local here = key .. ':here'

-- What became of an arrival, for those who have not heard of it yet.
local function conclude(who, kind, round, number)
  call('SET', key .. ':over:' .. who, kind .. '|' .. round .. '|' .. number, 'PX', REMEMBERED_MS)
end

local function conclusion()
  local kind, round, number = string.match(call('GET', key .. ':over:' .. id) or '', '^(%a+)|(%d+)|(%d+)$')
  return kind and { kind, round, number }
end

-- All who are there hear the same, and the next round begins.
local function finish(kind, round, number)
  for _, who in ipairs(call('ZRANGE', here, '0', '-1')) do
    conclude(who, kind, round, number)
  end
  call('DEL', here)
  call('HSET', key, 'round', round + 1)
  call('PEXPIRE', key, IDLE_MS)
  tell()
end

-- Who has not been heard of within its lease is not there any more. One that seems to last for longer than ours is from
-- before the clock was set back; whoever lives says so again before long.
local function purge()
  local latest = now + ARGV[3]
  for _, who in ipairs(call('ZRANGEBYSCORE', here, latest, '+inf')) do
    call('ZADD', here, latest, who)
  end
  for _, who in ipairs(call('ZRANGEBYSCORE', here, '-inf', now)) do
    call('ZREM', here, who)
  end
end
