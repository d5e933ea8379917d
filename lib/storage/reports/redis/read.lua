-- Returns the unexpired reports, latest expiry first, each as 'writer remainingMs text'.
--
-- KEYS     as in write.lua
-- ARGV[1]  maximum number of reports
local call = redis.call
local time = call('TIME')
local now = time[1] * 1000 + math.floor(time[2] / 1000)

local reports = {}
local writers = call('ZREVRANGEBYSCORE', KEYS[2], '+inf', now + 1, 'WITHSCORES', 'LIMIT', '0', ARGV[1])
for i = 1, #writers, 2 do
  local text = call('HGET', KEYS[1], writers[i])
  if text then
    table.insert(reports, writers[i] .. ' ' .. (writers[i + 1] - now) .. ' ' .. text)
  end
end
return reports
