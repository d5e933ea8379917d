-- Resets a barrier that is broken in round ARGV[1]. Returns 1 if it was.
local fields = call('HMGET', key, 'broken', 'by')
if tonumber(fields[1] or 0) <= now or string.match(fields[2], '^%d+') ~= ARGV[1] then
  return 0
end
call('HDEL', key, 'broken', 'by')
return 1
