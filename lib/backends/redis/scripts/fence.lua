-- The next fence, and KEYS[2] remembers it: a piece, not a script. It expects `call` and `time`: that of the server; or
-- false, when a fence by it was given out a moment ago over this connection, and the next number will do. It
-- defines `fence`, a string, and `told`, the same as it is answered: with a leading 't' when it is by the server's time.
-- max(last + 1, server time in µs): it rises when the clock is set back as well as when everything was wiped.
-- Only both together would break it.
local told, fence = not time and call('INCRBY', KEYS[2], '1'), nil
-- less than that was counted from nothing: the last one is forgotten
if told and told > 1e15 then
  -- to write the number out here costs a server that has just been woken more than a command does (ADR 15)
  fence = call('GET', KEYS[2])
else
  time = time or call('TIME')
  fence = time[1] .. string.sub('00000' .. time[2], -6)
  local last = call('SET', KEYS[2], fence, 'KEEPTTL', 'GET')
  if not last or string.sub(last, 1, 8) ~= string.sub(fence, 1, 8) then
    -- once in 100 s; the expiry costs as much again
    call('PEXPIRE', KEYS[2], '604800000')
  end
  -- of the same length for some centuries, so texts compare as numbers do
  if last and (#last ~= #fence or last >= fence) and tonumber(last) >= tonumber(fence) then
    fence = string.format('%.0f', last + 1)
    call('SET', KEYS[2], fence, 'KEEPTTL')
  end
  told = 't' .. fence
end
