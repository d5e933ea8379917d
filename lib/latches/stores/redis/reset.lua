-- Resets a barrier that is broken in round ARGV[1]. Returns 1 if it was.
local facts = call('HMGET', key, 'broken', 'by')
if tonumber(facts[1] or 0) <= now or string.match(facts[2], '^%d+') ~= ARGV[1] then
  return 0
end
call('HDEL', key, 'broken', 'by')
return 1
