-- Returns the ordering keys among ARGV that have blocked messages, and writes nothing.
local found = {}
for _, key in ipairs(ARGV) do
  if call('EXISTS', queue .. ':line:' .. key) == 1 then
    found[#found + 1] = key
  end
end
return found
