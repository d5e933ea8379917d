-- Restarts visibility timeouts.
-- KEYS: the queues. ARGV, per delivery: the index of its queue in KEYS, id, fence, timeout in ms.
-- Returns a digit per delivery: '1' if renewed, otherwise '0'.
local answers = {}
for at = 1, #ARGV, 4 do
  local of, id, fence = KEYS[tonumber(ARGV[at])], ARGV[at + 1], ARGV[at + 2]
  local state = call('HGET', of .. ':states', id)
  local goesOn = state and readState(state) == fence
  if goesOn then
    local dueMs = nowMs + ARGV[at + 3]
    local wasMs = call('ZSCORE', of .. ':flying', id)
    -- an expired delivery can be renewed until the message is redelivered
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
