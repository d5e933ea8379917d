-- Fragment: adds shared or permit holders that `admit` has accepted. Expects state.lua.
--
-- The owners get consecutive fencing tokens from `fence` on. `request` is kind|channel, `keyTtl` includes any lockDelay,
-- and `mode` and `used` are those of `currentUsage` before they were admitted.
local function addHolders(owners, fence, request, keyTtl, mode, used)
  local take, of = string.match(request, '^p,(%d+),(%d+)')
  local terms, expiry = (take or '1') .. '|' .. (of or '0') .. '|', string.format('%.0f', now + keyTtl)
  local leases, records, ownLimits = {}, {}, {}
  for i, owner in ipairs(owners) do
    local token = i == 1 and fence or string.format('%.0f', fence + i - 1)
    leases[2 * i - 1], leases[2 * i] = expiry, owner
    records[2 * i - 1], records[2 * i] = owner, terms .. token .. '|' .. request
    ownLimits[2 * i - 1], ownLimits[2 * i] = of, owner
  end
  if not mode then
    call('DEL', held, group, limits)
  end
  call('ZADD', held, unpack(leases))
  call('HSET', group, '#mode', string.sub(request, 1, 1), '#used', used + #owners * (take or 1), '#seen', now, unpack(records))
  if delayOf(request) > 0 then
    call('HSET', group, '#delay', '1')
  end
  if of then
    call('ZADD', limits, unpack(ownLimits))
  end
  extendGroup(keyTtl)
end
