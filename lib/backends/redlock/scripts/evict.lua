-- Takes the vote from whoever has it, tells him, and who comes next.
--
-- KEYS[1]  the vote
--
-- Answers 1, or 0 when nobody had it.
include('pass-on')

local mark, owner, channel = string.match(call('GET', vote) or '', '^([|?]?)([^|]+)|%d+|%d+|%d+|=?([^|]*)')
if not owner or mark == '?' then
  return 0
end
call('DEL', vote)
if mark == '' then
  -- a renewal may be on its way that other nodes have confirmed already: it must not give him this vote back
  redis.pcall('SET', vote .. ':gone:', '', 'PX', '60000')
  redis.pcall('SET', vote .. ':gone:' .. owner, '', 'PX', '60000')
  redis.pcall('PUBLISH', channel, '!' .. owner .. '#' .. now())
end
passOn()
return 1
