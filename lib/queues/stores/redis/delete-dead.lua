-- Deletes the dead letter whose id is ARGV[1], unless a consumer holds it. Returns 1 or 0.
if call('ZREM', dead .. ':ready', ARGV[1]) == 0 then
  return 0
end
call('HDEL', dead .. ':states', ARGV[1])
return call('HDEL', dead .. ':messages', ARGV[1])
