-- Reads the state and waiters of several locks.
--
-- KEYS[1…ARGV[1]]  locks
-- ARGV[2]          maximum number of waiters to list
--
-- Returns for each lock its snapshot ('' if the key is not a lock), then the waiting owners in order.
include('look')
local answer = {}
for nth = 1, tonumber(ARGV[1]) do
  local facts = look(KEYS[nth])
  local owners = {}
  if not facts.err and facts[1] > 0 then
    for _, place in ipairs(call('ZRANGE', KEYS[nth] .. ':line', '0', ARGV[2] - 1)) do
      if tonumber(call('ZSCORE', KEYS[nth] .. ':beat', place) or 0) > now then
        owners[#owners + 1] = string.match(place, '^[^|]*|[^|]*|(.*)$')
      end
    end
  end
  answer[#answer + 1] = facts.err and '' or facts
  answer[#answer + 1] = owners
end
return answer
