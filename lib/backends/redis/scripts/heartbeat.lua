-- Records heartbeats for several queue entries and reports which waiters should retry.
--
-- KEYS[i]      lock; extra keys only let a cluster detect slot migration
-- ARGV[1]      heartbeat TTL in ms
-- ARGV[i + 1]  queue entry: kind|channel|owner
--
-- Returns { one digit per entry (1 if it is gone or the lock may be available), new expiry in server time }.
local call = redis.call
local time = call('TIME')
local aliveUntil = time[1] * 1000 + math.floor(time[2] / 1000) + ARGV[1]
local queueTtl = ARGV[1] + 1000
local results = {}
for i, key in ipairs(KEYS) do
  local entry = ARGV[i + 1]
  if not entry then
    break
  end
  results[i] = '1'
  -- ZADD reports no change for a missing entry or within one millisecond. A wrong type must not fail the batch.
  local changed = redis.pcall('ZADD', key .. ':beat', 'XX', 'CH', aliveUntil, entry)
  local isKept = changed == 1 or changed == 0 and call('ZSCORE', key .. ':beat', entry)
  -- If the queue was evicted but the heartbeat was not, the waiter would never be notified.
  if isKept and call('PEXPIRE', key .. ':line', queueTtl) == 1 then
    call('PEXPIRE', key .. ':beat', queueTtl)
    if call('EXISTS', key) == 1 then
      results[i] = '0'
    elseif call('EXISTS', key .. ':held') == 1 then

      include('state')

      if purge() then
        wake()
      end
      if not admit(currentUsage(), string.match(entry, '^[^|]*')) then
        results[i] = '0'
      end
    end
  end
end
return { table.concat(results), aliveUntil }
