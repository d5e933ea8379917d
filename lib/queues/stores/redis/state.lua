-- What the scripts of a queue share: it stands before each of them.
--
-- Format 1. One queue is these keys, all in one slot. `queue` is {prefix:name}:queue, or {prefix:name}:dead for its dead
-- letters, which are a queue as well.
--   queue            hash    last: the last number given out (places and fences, in µs since 1970); paused; did:SENDER: number,
--                            time in s and answer of the last step of that sender; did:SENDER+: fence, time in s and id of the
--                            last message that was handed to it while it waited; keep, of dead letters: their retention in ms
--   queue:messages   hash    id → until|death|data. A message is in the queue as long as it is in here; until: the end of its
--                            ttl in ms, or ''; death, of a dead letter: ms,deliveries,reason[,error]. In the source queue, death
--                            marks a message that waits for room among the dead letters
--   queue:states     hash    id → fence|deliveries|place|key, of those that have a key, or were delivered or delayed.
--                            A leading zero in deliveries means that the previous attempt timed out
--   queue:ready      zset    id → place, of those that can be taken: the lowest first
--   queue:delayed    zset    id → when they come in, in ms
--   queue:flying     zset    id → until when their consumer has them, in ms
--   queue:heads      hash    key → id, of the message of that key whose turn it is
--   queue:line:KEY   zset    id → place, of those behind it
--   queue:once:ID    string  id of the message that was pushed with this `dedupe.id`
--   queue:ears       zset    channel|message → when that process, which waits, asks again by itself, in ms; one that takes
--                            what is handed to it has `#SENDER|visibility in ms` behind its message
--
-- Places are of the priority and the time of the push, so they are texts of 16 digits: Lua would round them by itself.
--
-- Each step makes all of these functions anew, and each local of the script that one captures costs about as much as a command
-- saves. So they name what is theirs by `redis.call` and KEYS, and capture what changes alone.
local call = redis.call
local queue = KEYS[1]
local messages, states, ready, ears = queue .. ':messages', queue .. ':states', queue .. ':ready', queue .. ':ears'
local time = call('TIME')
local nowMs = time[1] * 1000 + math.floor(time[2] / 1000)
local nowUs = time[1] * 1000000 + time[2]

local function text(number)
  return string.format('%.0f', number)
end

local function readState(state)
  return string.match(state, '^(%d+)|(%d+)|([^|]*)|(.*)$')
end

local last

-- Increases monotonically, also after a clock step backwards or a failover.
local function nextNumber()
  last = math.max((last or tonumber(redis.call('HGET', KEYS[1], 'last') or 0)) + 1, nowUs)
  return last
end

-- Returns whether the subscriber was listening. The timestamp distinguishes a new notification from a duplicate.
local function tell(ear)
  local channel, message = string.match(ear, '^([^|]*)|(.*)$')
  return redis.pcall('PUBLISH', channel, message .. '#' .. text(nowUs)) ~= 0
end

-- Wakes the longest-waiting subscriber, skipping those that missed their poll. `first` is one already popped.
local function wake(among, first)
  local ABSENT_MS = 1000
  local ear = first or redis.call('ZPOPMIN', among)
  while ear[1] and (tonumber(ear[2]) < nowMs - ABSENT_MS or not tell(ear[1])) do
    ear = redis.call('ZPOPMIN', among)
  end
end

-- Wakes a subscriber that would otherwise poll after `dueMs`, so that it reschedules.
local function remind(dueMs, among)
  local latest = redis.call('ZREVRANGE', among, '0', '0', 'WITHSCORES')
  while latest[1] and tonumber(latest[2]) > dueMs do
    redis.call('ZREM', among, latest[1])
    if tell(latest[1]) then
      return
    end
    latest = redis.call('ZREVRANGE', among, '0', '0', 'WITHSCORES')
  end
end

local function isDead()
  return string.sub(KEYS[1], -5) == ':dead'
end

-- Makes a message ready, or blocks it behind the others of its key. Dead letters keep their key only for a redrive.
local function enter(id, place, key)
  if key ~= '' and not isDead() then
    local heads = KEYS[1] .. ':heads'
    local head = redis.call('HGET', heads, key)
    if head and head ~= id then
      redis.call('ZADD', KEYS[1] .. ':line:' .. key, place, id)
      return false
    end
    if not head then
      redis.call('HSET', heads, key, id)
    end
  end
  redis.call('ZADD', KEYS[1] .. ':ready', place, id)
  return true
end

-- Unblocks the next message of a key whose head has left the queue.
local function follow(key)
  if key == '' or isDead() then
    return
  end
  local heads = KEYS[1] .. ':heads'
  local line = KEYS[1] .. ':line:' .. key
  -- Places sort by priority first, so the earliest message is the first of one of the priorities.
  local PRIORITY = 4000000000000000
  local follower
  local found = redis.call('ZRANGE', line, '0', '0', 'WITHSCORES')
  while found[1] do
    local pushedUs = found[2] % PRIORITY
    if not follower or pushedUs < follower[2] % PRIORITY then
      follower = found
    end
    local from = string.format('%.0f', found[2] - pushedUs + PRIORITY)
    found = redis.call('ZRANGEBYSCORE', line, from, '+inf', 'WITHSCORES', 'LIMIT', '0', '1')
  end
  if follower then
    redis.call('ZREM', line, follower[1])
    redis.call('HSET', heads, key, follower[1])
    redis.call('ZADD', KEYS[1] .. ':ready', follower[2], follower[1])
  else
    redis.call('HDEL', heads, key)
  end
end
