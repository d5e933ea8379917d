-- Prolongs votes, and never gives one: who lost a vote has to have a majority without it.
--
-- KEYS[i]  a vote
-- ARGV[2i - 1], ARGV[2i]  its owner, and the ttl in ms
--
-- Answers a string with one digit for each: 1 when it is that owner's, else 0.
local call = redis.call
local answers = {}
for i, vote in ipairs(KEYS) do
  local owner, ttl = ARGV[2 * i - 1], ARGV[2 * i]
  -- something foreign in the place of one must not cost the others theirs
  local value = redis.pcall('GET', vote)
  answers[i] = '0'
  if type(value) == 'string' and string.sub(value, 1, #owner + 1) == owner .. '|' then
    local head, before, rest = string.match(value, '^([^|]+|%d+|)(%d+)(|.*)$')
    if before == ttl then
      call('PEXPIRE', vote, ttl)
    else
      call('SET', vote, head .. ttl .. rest, 'PX', ttl)
    end
    answers[i] = '1'
  end
end
return table.concat(answers)
