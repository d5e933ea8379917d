-- Takes a signal that is for one alone.
--
-- KEYS[1]  as in attend.lua
-- ARGV[1]  the id of the signal
-- ARGV[2]  who takes it: a listener, or the sender, who takes it back
--
-- Answers 1 when it is theirs, also when it was already; 0 when it is another's; -1 when nobody has waited for it.
local one = KEYS[1] .. ':one:' .. ARGV[1]
local taker = redis.call('GET', one)
if not taker then
  return -1
end
if taker == '' then
  redis.call('SET', one, ARGV[2], 'PX', 60000)
  return 1
end
return taker == ARGV[2] and 1 or 0
