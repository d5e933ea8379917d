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
local lineMs = ARGV[1] + 1000
local answers = {}
for i, key in ipairs(KEYS) do
  local place = ARGV[i + 1]
  if not place then
    break
  end
  answers[i] = '1'
  -- ZADD reports no change for a missing entry or within one millisecond. A wrong type must not fail the batch.
  local changed = redis.pcall('ZADD', key .. ':beat', 'XX', 'CH', aliveUntil, place)
  local isKept = changed == 1 or changed == 0 and call('ZSCORE', key .. ':beat', place)
  -- If the queue was evicted but the heartbeat was not, the waiter would never be notified.
  if isKept and call('PEXPIRE', key .. ':line', lineMs) == 1 then
    call('PEXPIRE', key .. ':beat', lineMs)
    if call('EXISTS', key) == 1 then
      answers[i] = '0'
    elseif call('EXISTS', key .. ':held') == 1 then

      include('state')

      if purge() then
        wake()
      end
      if not admit(inside(), string.match(place, '^[^|]*')) then
        answers[i] = '0'
      end
    end
  end
end
return { table.concat(answers), aliveUntil }
