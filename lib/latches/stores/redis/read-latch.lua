-- Reads a latch. ARGV: the subscriber to notify at 0, or ''.
-- Returns { count, left }, or {} if the latch is not open.
local known = call('HMGET', key, 'count', 'left')
if known[2] ~= '0' then
  subscribe(ARGV[1])
end
return known[1] and known or {}
