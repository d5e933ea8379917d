-- Whether an exclusive lock is its owner's: a piece, not a script. It expects `call`, `key` and `owner`, and defines the
-- `value` of the key, `mine`, and `crowded`: false when nobody is in the line.
local value = call('GET', key)
local mine = value and string.sub(value, 1, #owner + 1) == owner .. '|'
local crowded = false
if mine and not string.find(value, '|e|', 1, true) then
  crowded = string.find(value, '|E', 1, true)
  local delay = string.match(value, '%+(%d+)')
  -- In its lockDelay it is nobody's.
  mine = not delay or call('PTTL', key) > tonumber(delay)
end
