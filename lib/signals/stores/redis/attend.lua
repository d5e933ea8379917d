-- What a listener, which is one service in one process, tells the server, and what the server has for it.
--
-- KEYS[1]  {prefix}:signals:1, before all that signals keep, in the first version of this format:
--          :who             listeners by the end of their lease, in ms of the server's time
--          :at:<listener>   #channel, #mark: where it hears; #owed: how many bytes of letters it has not answered;
--                           #since: when the first letter came after its last sign of life; =<name>: it waits for that
--          :post:<listener> the letters that it has not answered, by their ids
--          :one:<id>        who has taken a signal that is for one; '' for nobody yet
--          :kept:<name>     the last letter of that name that is remembered
--          :like:<pattern>  the names that are remembered and match, by the end of that
-- ARGV[1]  the listener
-- ARGV[2]  its channel
-- ARGV[3]  what stands before each message to it
-- ARGV[4]  its lease in ms; 0 when it waits for nothing any more
-- ARGV[5]  1 when it wants the letters that it has not answered
-- ARGV[6]  how many names it begins to wait for; for each of them: how many remembered letters it wants, and the name
-- then     how many names it does not wait for any more, and these
-- then     its answers: the id of a letter, the channel of the sender, and what to say there
--
-- Answers { 1 when the listener was known; a digit for each name, 1 when it was not waited for; letters; then for each
-- name what is remembered }.
local call = redis.call
local base, listener = KEYS[1], ARGV[1]
local at, post, who = base .. ':at:' .. listener, base .. ':post:' .. listener, base .. ':who'
local lease = tonumber(ARGV[4])
local time = call('TIME')
local now = time[1] * 1000 + math.floor(time[2] / 1000)
local reply = { call('HEXISTS', at, '#channel'), '', {} }
local position = 5
local function following()
  position = position + 1
  return ARGV[position]
end

local function remembered(name, most)
  if not string.find(name, '*', 1, true) then
    return { call('GET', base .. ':kept:' .. name) or nil }
  end
  local letters = {}
  local like = base .. ':like:' .. name
  for _, found in ipairs(call('ZREVRANGEBYSCORE', like, '+inf', '(' .. now, 'LIMIT', 0, most)) do
    letters[#letters + 1] = call('GET', base .. ':kept:' .. found) or nil
  end
  return letters
end

local news = {}
for i = 1, tonumber(following()) do
  local most, name = tonumber(following()), following()
  news[i] = call('HSET', at, '=' .. name, 1)
  reply[i + 3] = remembered(name, most)
end
reply[2] = table.concat(news)
for _ = 1, tonumber(following()) do
  call('HDEL', at, '=' .. following())
end
while position < #ARGV do
  local id, channel, words = following(), following(), following()
  local size = call('HSTRLEN', post, id)
  if call('HDEL', post, id) == 1 then
    call('HINCRBY', at, '#owed', -size)
  end
  call('PUBLISH', channel, words)
end
if lease == 0 then
  call('DEL', at, post)
  call('ZREM', who, listener)
  return reply
end
call('HSET', at, '#channel', ARGV[2], '#mark', ARGV[3])
call('HDEL', at, '#since')
call('PEXPIRE', at, lease)
call('PEXPIRE', post, lease)
-- A subscriber that is missing from the index was sent nothing. Older releases can make the index expire early.
if call('ZADD', who, now + lease, listener) == 1 then
  reply[1] = 0
end
-- the index is shared by subscribers with different TTLs
if call('PTTL', who) < lease then
  call('PEXPIRE', who, lease)
end
if ARGV[5] == '1' then
  reply[3] = call('HVALS', post)
end
return reply
