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
