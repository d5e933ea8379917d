-- Claims a unicast. Idempotent.
-- KEYS[1]: as in sync.lua. ARGV: signal id, claimant (a listener, or the sender to withdraw it).
-- Returns 1 if the claimant has it, 0 if another has, and -1 if it had no subscriber.
local claimKey = KEYS[1] .. ':one:' .. ARGV[1]
local claimant = redis.call('GET', claimKey)
if not claimant then
  return -1
end
if claimant == '' then
  redis.call('SET', claimKey, ARGV[2], 'PX', 60000)
  return 1
end
return claimant == ARGV[2] and 1 or 0
