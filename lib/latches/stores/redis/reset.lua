-- ARGV  the round that it is broken by
-- Answers 1 when it was broken by that.
local facts = call('HMGET', key, 'broken', 'by')
if tonumber(facts[1] or 0) <= now or string.match(facts[2], '^%d+') ~= ARGV[1] then
  return 0
end
call('HDEL', key, 'broken', 'by')
return 1
