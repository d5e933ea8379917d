-- Applies requests for one lock: the releases of shared and permit holders, and then claims in order. While nobody waits,
-- a run of equal requests shares its commands. Every other request runs release.lua or claim.lua.
--
-- KEYS[1]  lock
-- KEYS[2]  last fencing token of the prefix
-- ARGV and the reply are those of apply-runs.lua.
local call = redis.call
local key = KEYS[1]

local function keysOf()
  return KEYS
end

include('state')
include('add-holders')

-- The two functions below apply the leading requests of a run, or none, and append their replies.
local replies = {}

local function releaseTogether(owners)
  if call('EXISTS', key, queue) > 0 then
    return
  end
  purge()
  -- Without a lockDelay, every record that is left belongs to a live lease.
  if hasDelays then
    return
  end
  local records, taken = call('HMGET', group, unpack(owners)), 0
  for i = 1, #owners do
    if not records[i] then
      return
    end
    taken = taken + string.match(records[i], '^%d+')
  end
  removeHolders(taken, unpack(owners))
  for i = 1, #owners do
    replies[i] = 1
  end
end

local function claimTogether(owners, ttl, request, _, keyTtl)
  local kind, tombstones = string.match(request, '^[^|+]*'), {}
  for i, owner in ipairs(owners) do
    tombstones[i] = key .. ':gone:' .. owner
  end
  if kind == 'e' or call('EXISTS', queue, unpack(tombstones)) > 0 then
    return
  end
  -- An earlier request may have stored a later time, which `purge` would take for a step of the clock.
  time = call('TIME')
  now = time[1] * 1000 + math.floor(time[2] / 1000)
  purge()
  local usage, records, admitted = currentUsage(), call('HMGET', group, unpack(owners)), {}
  local mode, used = usage.mode, usage.used
  for i, owner in ipairs(owners) do
    if records[i] or not admit(usage, kind) then
      break
    end
    admitted[i] = owner
  end
  if #admitted == 0 then
    return
  end

  include('fence')

  local last = call('INCRBY', KEYS[2], #admitted - 1)
  addHolders(admitted, fence, request, keyTtl or ttl, mode, used)
  for token = last - #admitted + 1, last do
    replies[#replies + 1] = token
  end
end

include('apply-runs')
