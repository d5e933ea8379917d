-- Adds to a counter. ARGV: request id, amount, fencing token or ''.
-- Returns { 1, value }, or { 0, newest token } if the given token is stale.
if not isRepeated(ARGV[1]) then
  local fence, newest = ARGV[3], call('HGET', key, 'fence') or ''
  -- without leading zeros, strings of equal length compare like their numbers
  if fence ~= '' and (#fence < #newest or #fence == #newest and fence < newest) then
    return { 0, newest }
  end
  call('HINCRBY', key, 'value', ARGV[2])
  if fence ~= '' then
    call('HSET', key, 'fence', fence)
  end
  recordRequest(ARGV[1])
end
return { 1, call('HGET', key, 'value') or '0' }
