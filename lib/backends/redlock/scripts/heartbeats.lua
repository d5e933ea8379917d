-- Fragment: defines `queuedHolder` and `removeHeartbeat`. Needs `call` and `vote`.

-- Returns the token and the queue entry of the holder that dequeue.lua has left in the queue.
local function queuedHolder()
  local token, entry = string.match(call('HGET', vote .. ':seen', 'holder') or '', '^(%d+)|(.*)$')
  return token and tonumber(token), entry
end

-- Call when an entry leaves the queue. Returns its token if it was the queued holder's.
local function removeHeartbeat(entry)
  if call('HDEL', vote .. ':seen', entry) == 0 then
    return nil
  end
  local token, holderEntry = queuedHolder()
  if entry == holderEntry then
    call('HDEL', vote .. ':seen', 'holder')
    return token
  end
end
