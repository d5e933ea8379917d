-- Fragment: issues the next fencing token and stores it in KEYS[2]. The token is max(last + 1, server time in µs), so
-- it survives a clock step back or data loss, but not both at once.
--
-- Expects `call` and `time` (false to increment, if this connection just received a clock-based token).
-- Defines the string `fence`, and `fenceReply`, which has the prefix 't' if clock-based.
local fenceReply, fence = not time and call('INCRBY', KEYS[2], '1'), nil
-- A smaller value means that the last token was lost.
if fenceReply and fenceReply > 1e15 then
  -- On a server that was idle, GET is cheaper than formatting the number (ADR 15).
  fence = call('GET', KEYS[2])
else
  time = time or call('TIME')
  fence = time[1] .. string.sub('00000' .. time[2], -6)
  local last = call('SET', KEYS[2], fence, 'KEEPTTL', 'GET')
  if not last or string.sub(last, 1, 8) ~= string.sub(fence, 1, 8) then
    -- Only every 100 s, because setting the expiry doubles the cost.
    call('PEXPIRE', KEYS[2], '604800000')
  end
  -- Tokens have equal length for centuries, so strings compare like numbers.
  if last and (#last ~= #fence or last >= fence) and tonumber(last) >= tonumber(fence) then
    fence = string.format('%.0f', last + 1)
    call('SET', KEYS[2], fence, 'KEEPTTL')
  end
  fenceReply = 't' .. fence
end
