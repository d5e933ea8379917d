-- Dead-letters one message, whatever its state.
-- ARGV: id, cause, unused, maxDead ('' for no limit).
-- Returns the stuck count and the new dead letter, as receive.lua does.
local id = ARGV[1]
if call('HEXISTS', messages, id) == 0 then
  return { '0', '' }
end
local _, deliveries, place, key = readState(call('HGET', states, id) or '0|0|0|')
local isBehind = key ~= '' and call('HGET', queue .. ':heads', key) ~= id
if not isBehind then
  call('ZREM', ready, id)
  call('ZREM', queue .. ':delayed', id)
  call('ZREM', queue .. ':flying', id)
end
deadLetter(id, deliveries, ARGV[2], key, isBehind)
if stuck > 0 then
  -- a new fence, so that its consumer can neither renew nor settle it
  call('HSET', states, id, text(nextNumber()) .. '|' .. deliveries .. '|' .. place .. '|' .. key)
  call('HSET', queue, 'last', text(last))
elseif isBehind then
  call('ZREM', queue .. ':line:' .. key, id)
  call('ZREM', queue .. ':delayed', id)
elseif call('EXISTS', ready) == 1 then
  wake(subscribers)
end
scheduleExpiry()
return { text(stuck), deadLettered }
