-- ARGV  who is to be told at 0, or ''
-- Answers { count, left }, or nothing when the latch is not open.
local known = call('HMGET', key, 'count', 'left')
if known[2] ~= '0' then
  listen(ARGV[1])
end
return known[1] and known or {}
