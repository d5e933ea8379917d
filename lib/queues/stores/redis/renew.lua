-- Restarts visibility timeouts.
-- KEYS: the queues. ARGV, per delivery: the index of its queue in KEYS, id, fence, timeout in ms.
-- Returns a digit per delivery: '1' if renewed, otherwise '0'.
local results = {}
for at = 1, #ARGV, 4 do
  local of, id, fence = KEYS[tonumber(ARGV[at])], ARGV[at + 1], ARGV[at + 2]
  local state = call('HGET', of .. ':states', id)
  local isHeld = state and readState(state) == fence
  if isHeld then
    local dueMs = nowMs + ARGV[at + 3]
    local wasMs = call('ZSCORE', of .. ':flying', id)
    -- an expired delivery can be renewed until the message is redelivered
    isHeld = wasMs or call('ZREM', of .. ':ready', id) == 1
    if isHeld then
      call('ZADD', of .. ':flying', text(dueMs), id)
      if not wasMs or tonumber(wasMs) > dueMs then
        wakeBefore(dueMs, of .. ':ears')
      end
    end
  end
  results[#results + 1] = isHeld and '1' or '0'
end
return table.concat(results)
