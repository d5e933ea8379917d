-- Fragment: releases a lock and returns from the script, with 1 if released and otherwise 0.
-- Expects `call`, `key`, `owner`, `lingerMs` (or nil), the results of check-owner.lua, and `alive` (or nil; see
-- handoff.lua). The first write is a delete, which a server that is out of memory still accepts.
if isHolder and lingerMs then
  -- PEXPIRE first: once a script has written, it may continue when the server is out of memory.
  call('PEXPIRE', key, lingerMs)
  local rest = string.gsub(string.match(value, '^[^|]+|%d+(|.*)$'), '%+%d+', '')
  call('SET', key, '|' .. owner .. '|' .. lingerMs .. rest, 'PX', lingerMs)
  return 1
end
if isHolder then
  alive = alive or contended and call('ZRANGE', key .. ':beat', '0', '1', 'WITHSCORES')
  if not alive or not alive[1] then
    call('DEL', key)
    return 1
  end
elseif value then
  return string.sub(value, 1, #owner + 2) == '|' .. owner .. '|' and 1 or 0
elseif call('EXISTS', key .. ':held') == 0 then
  return 0
end

include('handoff')

-- An exclusive release leaves no holders, so a live queue head can take over immediately.
if isHolder then
  if handOff(alive) then
    return 1
  end
  call('DEL', key)
end

include('state')

local anyRemoved = purge()
if not isHolder and holds(owner) then
  isHolder = true
  if lingerMs then
    local detail = string.gsub(call('HGET', group, owner), '%+%d+', '')
    local of = call('ZSCORE', limits, owner)
    call('ZREM', held, owner)
    call('HDEL', group, owner)
    call('ZREM', limits, owner)
    call('ZADD', held, now + lingerMs, '|' .. owner)
    call('HSET', group, '|' .. owner, detail, '#seen', now)
    if of then
      call('ZADD', limits, of, '|' .. owner)
    end
    extendGroup(lingerMs)
  else
    removeHolder(owner)
    anyRemoved = true
  end
elseif isHolder then
  anyRemoved = true
else
  isHolder = call('ZSCORE', held, '|' .. owner)
end
if anyRemoved then
  local free = not lingerMs and not currentUsage().mode
  if not free or not handOff(call('ZRANGE', heartbeats, '0', '1', 'WITHSCORES')) then
    wake()
  end
end
return isHolder and 1 or 0
