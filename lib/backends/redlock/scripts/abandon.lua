-- Gives up whatever an owner has here, refuses it from now on, and tells who comes next.
--
-- KEYS[1]  the vote
-- ARGV[1]  owner
-- ARGV[2]  the channel that this process listens to at this node
-- ARGV[3]  for how long a late claim is refused, in ms
--
-- Answers 1 when the vote was that owner's, else 0.
include('pass-on')

local owner = ARGV[1]
local value = call('GET', vote) or ''
local holder = string.match(value, '^(%??[^|]+)|')
leaveLine(ARGV[2], owner)
if holder == owner or holder == '?' .. owner then
  call('DEL', vote)
  passOn()
end
-- A try that is withdrawn after this takes the fence back that it wrote here. When the server is too short of memory for the
-- mark, it is so for the late claim as well.
redis.pcall('SET', vote .. ':gone:', '', 'PX', ARGV[3])
redis.pcall('SET', vote .. ':gone:' .. owner, holder == owner and value or '', 'PX', ARGV[3])
return holder == owner and 1 or 0
