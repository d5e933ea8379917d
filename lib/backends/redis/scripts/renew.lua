-- Resets the TTL of several leases. Never revives an expired lease.
--
-- KEYS[i]         lock; extra keys only let a cluster detect slot migration
-- ARGV[2 * i - 1] owner
-- ARGV[2 * i]     TTL in ms
--
-- Returns one digit per lock: 1 renewed, 0 gone.
local call = redis.call
local results = {}
for i, key in ipairs(KEYS) do
  local owner, ttl = ARGV[2 * i - 1], ARGV[2 * i]
  if not owner then
    break
  end
  results[i] = '0'
  -- One key of the wrong type must not fail the batch.
  local value = redis.pcall('GET', key)
  if type(value) ~= 'string' then
    value = nil
  end
  if value and string.sub(value, 1, #owner + 1) == owner .. '|' then
    local keyTtl, delay = ttl, 0
    if string.find(value, '+', 1, true) then
      delay = tonumber(string.match(value, '%+(%d+)'))
      keyTtl = ttl + delay
    end
    if delay == 0 or call('PTTL', key) > delay then
      -- PEXPIRE first: once a script has written, it may continue when the server is out of memory.
      call('PEXPIRE', key, keyTtl)
      local prefix = owner .. '|' .. ttl .. '|'
      if string.sub(value, 1, #prefix) ~= prefix then
        call('SET', key, prefix .. string.match(value, '^[^|]+|%d+|(.*)$'), 'PX', keyTtl)
      end
      results[i] = '1'
    end
  elseif not value and call('EXISTS', key .. ':held') == 1 then

    include('state')

    local anyRemoved = purge()
    if holds(owner) then
      local keyTtl = ttl + (hasDelays and delayOf(call('HGET', group, owner)) or 0)
      extendGroup(keyTtl)
      call('ZADD', held, now + keyTtl, owner)
      call('HSET', group, '#seen', now)
      results[i] = '1'
    end
    if anyRemoved then
      wake()
    end
  end
end
return table.concat(results)
