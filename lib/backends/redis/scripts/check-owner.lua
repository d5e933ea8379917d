-- Fragment: checks whether `owner` holds the exclusive lock. Expects `call`, `key` and `owner`; defines `value`,
-- `isHolder` and `contended` (false if there are no waiters).
local value = call('GET', key)
local isHolder = value and string.sub(value, 1, #owner + 1) == owner .. '|'
local contended = false
if isHolder and not string.find(value, '|e|', 1, true) then
  contended = string.find(value, '|E', 1, true)
  local delay = string.match(value, '%+(%d+)')
  -- A lock in its lockDelay has no holder.
  isHolder = not delay or call('PTTL', key) > tonumber(delay)
end
