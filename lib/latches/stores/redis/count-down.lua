-- Decrements a latch. ARGV: request id, idempotency key or ''.
-- Returns the remaining count, or -1 if the latch is not open.
local left = tonumber(call('HGET', key, 'left') or -1)
if isRepeated(ARGV[1]) then
  return math.max(left, 0)
end
if left < 0 then
  return left
end
recordRequest(ARGV[1])
if ARGV[2] ~= '' then
  local isNew = call('HSET', key .. ':parts', ARGV[2], '') == 1
  call('PEXPIRE', key .. ':parts', call('PTTL', key))
  if not isNew then
    return left
  end
end
if left == 0 then
  return 0
end
left = call('HINCRBY', key, 'left', '-1')
if left == 0 then
  notify()
end
return left
