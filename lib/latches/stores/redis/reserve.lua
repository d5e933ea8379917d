-- ARGV  how many ids
-- Answers { the first of them, 0 }, or { '', in how many µs to ask again }.
--
-- Ids go by the server's time in µs, and none is further ahead of it than that. So whatever was forgotten, by a deleted key
-- or in a fail-over, was below the time at which it is missed, or but a little above.
local AHEAD_US = 10000
local count, nowUs = tonumber(ARGV[1]), time[1] * 1000000 + time[2]
local last = tonumber(call('GET', key) or nil)
if not last then
  call('SET', key, string.format('%.0f', nowUs + AHEAD_US), 'PX', IDLE_MS)
  return { '', count }
end
local first = math.max(last + 1, nowUs)
local tooFar = first + count - 1 - nowUs - AHEAD_US
-- whoever is ahead already has had its clock set back: then the last one counts, and not the time
if tooFar > 0 and last <= nowUs + AHEAD_US then
  return { '', tooFar }
end
call('SET', key, string.format('%.0f', first + count - 1), 'PX', IDLE_MS)
return { string.format('%.0f', first), 0 }
