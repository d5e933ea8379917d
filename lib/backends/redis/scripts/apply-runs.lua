-- Fragment: applies the requests of a batch, and returns from the script. A run of equal requests is first offered to
-- `releaseTogether` or `claimTogether`, which set the `replies` of those that they apply. Every other request runs
-- release.lua or claim.lua, on the keys that `keysOf` returns for its position.
--
-- ARGV[1]  the owners to release, separated by spaces
-- ARGV[2…] five arguments per run of claims: those of claim.lua, but with several owners, and '' without a lockDelay
--
-- Returns the reply of release.lua or claim.lua per request, or 0 if it failed. An error must not fail the script, which
-- would hide the effect of the earlier requests.
local find, sub = string.find, string.sub

local function release(KEYS, ARGV)
  include('release')
end

local function claim(KEYS, ARGV)
  include('claim')
end

local function applyRun(together, single, names, ...)
  local owners, count, before, from = {}, 0, #replies, 1
  -- A plain search is several times as fast as a pattern.
  while from <= #names do
    local to = find(names, ' ', from, true) or #names + 1
    count = count + 1
    owners[count], from = sub(names, from, to - 1), to + 1
  end
  if count > 1 then
    pcall(together, owners, ...)
  end
  for at = before + 1, before + count do
    if not replies[at] then
      local isDone, reply = pcall(single, keysOf(at), { owners[at - before], ... })
      replies[at] = isDone and not (type(reply) == 'table' and reply.err) and reply or 0
    end
  end
end

applyRun(releaseTogether, release, ARGV[1])
for at = 2, #ARGV, 5 do
  applyRun(claimTogether, claim, ARGV[at], ARGV[at + 1], ARGV[at + 2], ARGV[at + 3], ARGV[at + 4] ~= '' and ARGV[at + 4] or nil)
end
return replies
