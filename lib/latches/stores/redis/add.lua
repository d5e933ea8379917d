-- ARGV  id of the step, what to add, the fence of whoever adds or ''
-- Answers { 1, the sum }, or { 0, the newest fence } when that is above the given one.
if not isRepeated(ARGV[1]) then
  local fence, newest = ARGV[3], call('HGET', key, 'fence') or ''
  -- without zeros before them texts compare as their numbers do, once they are as long
  if fence ~= '' and (#fence < #newest or #fence == #newest and fence < newest) then
    return { 0, newest }
  end
  call('HINCRBY', key, 'value', ARGV[2])
  if fence ~= '' then
    call('HSET', key, 'fence', fence)
  end
  remember(ARGV[1])
end
return { 1, call('HGET', key, 'value') or '0' }
