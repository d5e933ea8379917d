-- Fragment: defines the read-only `snapshot(key)`.
--
-- It returns { waiter count, kind of the first waiter or '', mode or '' }, followed for each holder by owner, take, of,
-- fence, remaining ms and state: 'h' held, 'l' lingering, 'd' in its lockDelay.
local call = redis.call
local time = call('TIME')
local now = time[1] * 1000 + math.floor(time[2] / 1000)

local function appendHolder(result, holder, take, of, fence, left, delay)
  local state = 'h'
  if string.sub(holder, 1, 1) == '|' then
    state, holder = 'l', string.sub(holder, 2)
  elseif left <= delay then
    state = 'd'
  else
    left = left - delay
  end
  for _, field in ipairs({ holder, take, of, fence, left, state }) do
    table.insert(result, field)
  end
  return result
end

local function snapshot(key)
  local waiting = call('ZCOUNT', key .. ':beat', '(' .. string.format('%.0f', now), '+inf')
  local first = call('ZRANGE', key .. ':line', '0', '0')[1] or ''
  local kind = string.match(first, '^[^|+]*')

  local value = call('GET', key)
  if value then
    local owner, ttl, fence = string.match(value, '^(|?[^|]+)|(%d+)|(%d+)')
    if not fence then
      return { err = 'WRONGTYPE The key holds a text that is not a lock' }
    end
    local delay = tonumber(string.match(value, '%+(%d+)') or 0)
    return appendHolder({ waiting, kind, 'e' }, owner, '1', '1', fence, math.min(call('PTTL', key), ttl + delay), delay)
  end

  local result = { waiting, kind, call('HGET', key .. ':group', '#mode') or '' }
  local holders = call('ZRANGEBYSCORE', key .. ':held', '(' .. string.format('%.0f', now), '+inf', 'WITHSCORES')
  for i = 1, #holders, 2 do
    local detail = call('HGET', key .. ':group', holders[i]) or ''
    local take, of, fence = string.match(detail, '^(%d+)|(%d+)|(%d+)')
    if take then
      local delay = tonumber(string.match(detail, '%+(%d+)') or 0)
      appendHolder(result, holders[i], take, of, fence, holders[i + 1] - now, delay)
    end
  end
  return result
end
