-- Creates a latch unless it exists. ARGV: request id, count, TTL in ms.
-- Returns { count, left, 1 if this request created it }.
local known = call('HMGET', key, 'count', 'left', 'opener')
if known[1] then
  return { known[1], known[2], known[3] == ARGV[1] and 1 or 0 }
end
call('DEL', key .. ':parts')
call('HSET', key, 'count', ARGV[2], 'left', ARGV[2], 'opener', ARGV[1])
call('PEXPIRE', key, ARGV[3])
return { ARGV[2], ARGV[2], 1 }
