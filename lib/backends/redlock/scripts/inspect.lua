-- Answers { whose vote it is, as it is written, or ''; for how long still, in ms; how many wait here; the last fence or 0 }.
--
-- KEYS[1]  the vote
local call = redis.call
local vote = KEYS[1]
local holder = string.match(call('GET', vote) or '', '^([|?]?[^|]+)|')
return {
  holder or '',
  holder and call('PTTL', vote) or 0,
  call('ZCARD', vote .. ':line'),
  call('GET', vote .. ':fence') or '0',
}
