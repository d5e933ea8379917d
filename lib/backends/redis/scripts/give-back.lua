-- Fragment: releases a lock and returns from the script, with 1 if released and otherwise 0.
-- Expects `call`, `key`, `owner`, `lingerMs` (or nil), the results of check-owner.lua, and `alive` (or nil; see
-- handoff.lua). The first write is a delete, which a server that is out of memory still accepts.
if mine and lingerMs then
  -- PEXPIRE first: once a script has written, it may continue when the server is out of memory.
  call('PEXPIRE', key, lingerMs)
  local rest = string.gsub(string.match(value, '^[^|]+|%d+(|.*)$'), '%+%d+', '')
  call('SET', key, '|' .. owner .. '|' .. lingerMs .. rest, 'PX', lingerMs)
  return 1
end
if mine then
  alive = alive or crowded and call('ZRANGE', key .. ':beat', '0', '1', 'WITHSCORES')
  if not alive or not alive[1] then
    call('DEL', key)
    return 1
  end
elseif value then
  return string.sub(value, 1, #owner + 2) == '|' .. owner .. '|' and 1 or 0
elseif call('EXISTS', key .. ':held') == 0 then
  return 0
end

include('hand-over')

-- An exclusive release leaves no holders, so a live queue head can take over immediately.
if mine then
  if handOver(alive) then
    return 1
  end
  call('DEL', key)
end

include('state')

local someoneLeft = purge()
if not mine and holds(owner) then
  mine = true
  if lingerMs then
    local detail = string.gsub(call('HGET', group, owner), '%+%d+', '')
    local of = call('ZSCORE', ofs, owner)
    call('ZREM', held, owner)
    call('HDEL', group, owner)
    call('ZREM', ofs, owner)
    call('ZADD', held, now + lingerMs, '|' .. owner)
    call('HSET', group, '|' .. owner, detail, '#seen', now)
    if of then
      call('ZADD', ofs, of, '|' .. owner)
    end
    keep(lingerMs)
  else
    leave(owner)
    someoneLeft = true
  end
elseif mine then
  someoneLeft = true
else
  mine = call('ZSCORE', held, '|' .. owner)
end
if someoneLeft then
  local free = not lingerMs and not inside().mode
  if not free or not handOver(call('ZRANGE', beat, '0', '1', 'WITHSCORES')) then
    wake()
  end
end
return mine and 1 or 0
