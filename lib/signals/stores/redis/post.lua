-- Sends a signal to all who wait for it. What was sent before under the same id is the same signal.
--
-- KEYS[1]  as in attend.lua
-- ARGV[1]  the id of the signal
-- ARGV[2]  the letter
-- ARGV[3]  for how long it is remembered, in ms; 0 when it is not
-- ARGV[4]  1 when it is for one alone
-- ARGV[5]  how long a listener may leave a letter unanswered before nobody waits for its answers, in ms
-- ARGV[6]  1 when a listener may hear a message that this server finds nobody to tell
-- ARGV[7]  how many bytes a listener may leave unanswered before it is given up
-- ARGV[8]  the name of the signal, and then all patterns that match it
--
-- Answers the listeners that are likely to answer soon.
local call = redis.call
local base, id, letter, keep = KEYS[1], ARGV[1], ARGV[2], tonumber(ARGV[3])
local who = base .. ':who'
local time = call('TIME')
local now = time[1] * 1000 + math.floor(time[2] / 1000)
if keep > 0 then
  call('SET', base .. ':kept:' .. ARGV[8], letter, 'PX', keep)
  for i = 9, #ARGV do
    local like = base .. ':like:' .. ARGV[i]
    call('ZREMRANGEBYSCORE', like, '-inf', now)
    call('ZADD', like, now + keep, ARGV[8])
    if call('PTTL', like) < keep then
      call('PEXPIRE', like, keep)
    end
  end
end
local fields = { '#channel', '#mark', '#since' }
for i = 8, #ARGV do
  fields[#fields + 1] = '=' .. ARGV[i]
end
local awaited = {}
call('ZREMRANGEBYSCORE', who, '-inf', now)
for _, listener in ipairs(call('ZRANGE', who, 0, -1)) do
  local at, post = base .. ':at:' .. listener, base .. ':post:' .. listener
  local values = call('HMGET', at, unpack(fields))
  local isMeant = false
  for i = 4, #fields do
    isMeant = isMeant or values[i]
  end
  if values[1] and isMeant then
    if #awaited == 0 and ARGV[4] == '1' then
      call('SET', base .. ':one:' .. id, '', 'PX', 60000, 'NX')
    end
    if call('HSET', post, id, letter) == 1 and call('HINCRBY', at, '#owed', #letter) > tonumber(ARGV[7]) then
      -- it finds itself forgotten at its next sign of life, and knows then that it has missed something
      call('DEL', at, post)
      call('ZREM', who, listener)
    else
      call('PEXPIRE', post, call('PTTL', at))
      local heard = call('PUBLISH', values[1], values[2] .. letter)
      local since = tonumber(values[3] or now)
      if not values[3] then
        call('HSET', at, '#since', now)
      end
      local isAwake = (heard > 0 or ARGV[6] == '1') and now - since <= tonumber(ARGV[5])
      -- a signal for one is worth waiting for whoever may come back
      if isAwake or ARGV[4] == '1' then
        awaited[#awaited + 1] = listener
      end
    end
  end
end
return awaited
