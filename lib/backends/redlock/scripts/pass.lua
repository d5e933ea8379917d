-- Gives a vote back, and votes on the next claim of the same process: one step for what a release and a claim right behind it
-- would come to. So that one gets it, unless somebody else came clearly earlier.
--
-- KEYS[1]             the vote
-- ARGV[1] to ARGV[4]  as `vote` has them; a '-' for no place in the line
-- ARGV[5] to ARGV[7]  as `release` has them: the owner who gives it back, and the fence of whoever waits, with its memory
--
-- Answers what `vote` does; or { 0, that } when there was nothing to give back.
local value = redis.call('GET', KEYS[1])
local isHis = value and string.sub(value, 1, #ARGV[5] + 1) == ARGV[5] .. '|'
local first
if isHis then
  first = redis.call('ZRANGE', KEYS[1] .. ':line', '0', '0', 'WITHSCORES')[2]
  redis.call('DEL', KEYS[1])
end
-- Of those who came within a millisecond of each other, the order is up to chance anyway, and he needs no message.
if not isHis or first and tonumber(first) + 1000 < (tonumber(ARGV[4]) or math.huge) then

  include('pass-on')

  if isHis then
    passOn(ARGV[6], ARGV[7])
  else
    leaveLine(string.match(ARGV[1], '|=?([^|]*)$'), ARGV[5])
  end
end

local function claim()

  include('vote')

end
local answer = claim()
return (isHis or type(answer) == 'table' and answer.err) and answer or { 0, answer }
