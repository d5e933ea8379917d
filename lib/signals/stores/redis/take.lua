-- Claims a unicast. Idempotent.
-- KEYS[1]: as in sync.lua. ARGV: signal id, claimant (a listener, or the sender to withdraw it).
-- Returns 1 if the claimant has it, 0 if another has, and -1 if it had no subscriber.
local one = KEYS[1] .. ':one:' .. ARGV[1]
local taker = redis.call('GET', one)
if not taker then
  return -1
end
if taker == '' then
  redis.call('SET', one, ARGV[2], 'PX', 60000)
  return 1
end
return taker == ARGV[2] and 1 or 0
