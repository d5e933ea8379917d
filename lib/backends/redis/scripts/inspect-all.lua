-- Reads the state and waiters of several locks.
--
-- KEYS[1…ARGV[1]]  locks
-- ARGV[2]          maximum number of waiters to list
--
-- Returns for each lock its snapshot ('' if the key is not a lock), then the waiting owners in order.
include('snapshot')
local result = {}
for nth = 1, tonumber(ARGV[1]) do
  local fields = snapshot(KEYS[nth])
  local owners = {}
  if not fields.err and fields[1] > 0 then
    for _, entry in ipairs(call('ZRANGE', KEYS[nth] .. ':line', '0', ARGV[2] - 1)) do
      if tonumber(call('ZSCORE', KEYS[nth] .. ':beat', entry) or 0) > now then
        owners[#owners + 1] = string.match(entry, '^[^|]*|[^|]*|(.*)$')
      end
    end
  end
  result[#result + 1] = fields.err and '' or fields
  result[#result + 1] = owners
end
return result
