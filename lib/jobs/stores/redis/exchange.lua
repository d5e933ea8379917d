-- Adds an entry to a log, if there is one, and answers the logs that have changed.
--
-- KEYS[1]  a hash, `{prefix}:jobs:1`: all logs of one prefix, in one slot. Of the log NAME it has the fields
--            n:NAME  the number of its base    b:NAME  its base    t:NAME  the entries behind that
--          It expires when nothing was added for as long as ARGV[1] says.
-- ARGV[1]  ms until the hash expires
-- ARGV[2]  the log to add to, or ''; then ARGV[3] is the entry, and ARGV[4] the new base, or '': it takes the place of what
--          its author knows, which the first mark says
-- ARGV[5…] marks, three for each log: its name, the number of the base and the length of the entries that are known; or '*'
--          for all logs whose names do not start with ~~
--
-- Answers the time in ms, and for each log its name, number, base ('' when it is known) and entries.
local call, key = redis.call, KEYS[1]
local time = call('TIME')
local now = time[1] .. string.sub('00' .. math.floor(time[2] / 1000), -3)

if ARGV[2] ~= '' then
  local name = ARGV[2]
  local known = call('HMGET', key, 'n:' .. name, 't:' .. name)
  local tail = known[2] or ''
  if ARGV[4] ~= '' and (known[1] or '0') == ARGV[6] then
    tail = string.sub(tail, ARGV[7] + 1)
    call('HSET', key, 'n:' .. name, ARGV[6] + 1, 'b:' .. name, ARGV[4])
  end
  call('HSET', key, 't:' .. name, tail .. now .. ' ' .. ARGV[3] .. '\n')
  call('PEXPIRE', key, ARGV[1])
end

local pages = { now }
local function tell(name, no, length)
  local log = call('HMGET', key, 'n:' .. name, 't:' .. name)
  local number, tail = log[1] or '0', log[2]
  if tail and (number ~= no or #tail ~= tonumber(length)) then
    local base = number ~= no and call('HGET', key, 'b:' .. name) or ''
    for _, part in ipairs({ name, number, base, tail }) do
      pages[#pages + 1] = part
    end
  end
end

if ARGV[5] == '*' then
  for _, field in ipairs(call('HKEYS', key)) do
    if string.sub(field, 1, 2) == 't:' and string.sub(field, 3, 4) ~= '~~' then
      tell(string.sub(field, 3), '', -1)
    end
  end
else
  for i = 5, #ARGV, 3 do
    tell(ARGV[i], ARGV[i + 1], ARGV[i + 2])
  end
end
return pages
