-- Gives deliveries more time, or less.
--   KEYS: the queues; ARGV, of each delivery: the number of its queue in KEYS, id, fence, ms
-- Answers a '1' for each that goes on, and a '0' for each that does not.
local answers = {}
for at = 1, #ARGV, 4 do
  local of, id, fence = KEYS[tonumber(ARGV[at])], ARGV[at + 1], ARGV[at + 2]
  local state = call('HGET', of .. ':states', id)
  local goesOn = state and readState(state) == fence
  if goesOn then
    local dueMs = nowMs + ARGV[at + 3]
    local wasMs = call('ZSCORE', of .. ':flying', id)
    -- its time was over, and nobody has taken it since
    goesOn = wasMs or call('ZREM', of .. ':ready', id) == 1
    if goesOn then
      call('ZADD', of .. ':flying', text(dueMs), id)
      if not wasMs or tonumber(wasMs) > dueMs then
        remind(dueMs, of .. ':ears')
      end
    end
  end
  answers[#answers + 1] = goesOn and '1' or '0'
end
return table.concat(answers)
