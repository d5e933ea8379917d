-- Reads the vote KEYS[1]. Returns { holder as stored or '', remaining ms, waiter count, last fencing token or 0 }.
local call = redis.call
local vote = KEYS[1]
local holder = string.match(call('GET', vote) or '', '^([|?]?[^|]+)|')
return {
  holder or '',
  holder and call('PTTL', vote) or 0,
  call('ZCARD', vote .. ':line'),
  call('GET', vote .. ':fence') or '0',
}
