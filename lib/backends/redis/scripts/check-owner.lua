-- Fragment: checks whether `owner` holds the exclusive lock. Expects `call`, `key` and `owner`; defines `value`,
-- `isHolder` and `contended` (false if there are no waiters).
local value = call('GET', key)
-- 124 is '|'. Comparing a substring would create two strings.
local isHolder = value and string.byte(value, #owner + 1) == 124 and string.find(value, owner, 1, true) == 1
local contended = false
if isHolder and not string.find(value, '|e|', #owner, true) then
  contended = string.find(value, '|E', 1, true)
  local delay = string.match(value, '%+(%d+)')
  -- A lock in its lockDelay has no holder.
  isHolder = not delay or call('PTTL', key) > tonumber(delay)
end
