-- Releases the lock if the owner still holds it, and wakes the next waiters.
--
-- KEYS[1]  lock
-- KEYS[2]  last fencing token; unused in a cluster, which has no direct handoff
-- ARGV[1]  owner
-- ARGV[2]  optional: ms for which the lock stays unavailable (lingers)
--
-- Returns 1 if released, otherwise 0.
local call = redis.call
local key, owner, lingerMs, alive = KEYS[1], ARGV[1], ARGV[2], nil

include('check-owner')
-- A repeated release writes too, without a change: WAIT covers only the writes of its own connection.
if lingerMs and not isHolder then
  local name = value and key or key .. ':held'
  local lingers = value and string.sub(value, 1, #owner + 2) == '|' .. owner .. '|'
    or not value and call('ZSCORE', name, '|' .. owner)
  local leftMs = lingers and call('PTTL', name) or 0
  if leftMs > 0 then
    call('PEXPIRE', name, string.format('%.0f', leftMs))
  end
end
include('release-lock')
