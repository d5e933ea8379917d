-- Applies requests for many exclusive locks: releases, and then claims in order. The releases of locks without waiters
-- share their commands, and so does a run of equal claims of free locks. Every other request runs on its own.
--
-- KEYS[1]  unused, because the fragments expect the last fencing token in KEYS[2]
-- KEYS[3…] the lock of each request
-- ARGV and the reply are those of apply-runs.lua.
local call, KEYS, string = redis.call, KEYS, string
local replies = {}

local function keysOf(at)
  return { KEYS[at + 2], KEYS[2] }
end

local function releaseTogether(owners)
  local names, positions, count = {}, {}, 0
  for i = 1, #owners do
    local key, owner = KEYS[i + 2], owners[i]
    include('check-owner')
    if isHolder and not contended then
      count = count + 1
      names[count], positions[count] = key, i
    end
  end
  if count > 0 then
    call('DEL', unpack(names))
  end
  for i = 1, count do
    replies[positions[i]] = 1
  end
end

local function claimTogether(owners, ttl, request, _, keyTtl)
  local names, count, before = {}, #owners, #replies
  for i = 1, count do
    local key, at = KEYS[before + i + 2], 4 * i
    names[at - 3], names[at - 2], names[at - 1], names[at] = key, key .. ':held', key .. ':line', key .. ':gone:' .. owners[i]
  end
  local areAllFree, time, granted = call('EXISTS', unpack(names)) == 0, call('TIME'), {}

  include('fence')

  local token = call('INCRBY', KEYS[2], count - 1) - count
  -- Formatting a whole token as a float costs more than a command, so only its last digits are formatted.
  -- The claims after a carry run on their own.
  local high, low = string.sub(fence, 1, -8), tonumber(string.sub(fence, -7)) - 1
  for i = 1, math.min(count, 9999999 - low) do
    local key, owner = names[4 * i - 3], owners[i]
    if not granted[key] and (areAllFree or call('EXISTS', unpack(names, 4 * i - 3, 4 * i)) == 0) then
      local fence = high .. string.format('%07d', low + i)
      include('store-lock')
      granted[key], replies[before + i] = true, token + i
    end
  end
end

include('apply-runs')
