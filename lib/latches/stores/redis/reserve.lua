-- Reserves ARGV[1] ids. Returns { first id, 0 }, or { '', retry delay in µs }.
--
-- Ids follow the server's time in µs and run at most AHEAD_US ahead of it. This bounds the ids already issued when the
-- key is deleted or lost in a failover.
local AHEAD_US = 10000
local count, nowUs = tonumber(ARGV[1]), time[1] * 1000000 + time[2]
local last = tonumber(call('GET', key) or nil)
if not last then
  call('SET', key, string.format('%.0f', nowUs + AHEAD_US), 'PX', IDLE_MS)
  return { '', count }
end
local first = math.max(last + 1, nowUs)
local tooFar = first + count - 1 - nowUs - AHEAD_US
-- a last id beyond the bound means that the clock was set back; counting then continues from that id
if tooFar > 0 and last <= nowUs + AHEAD_US then
  return { '', tooFar }
end
call('SET', key, string.format('%.0f', first + count - 1), 'PX', IDLE_MS)
return { string.format('%.0f', first), 0 }
