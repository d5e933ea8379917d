-- ARGV: '1' for a pause, '0' for its end.
if ARGV[1] == '1' then
  call('HSET', queue, 'paused', '1')
else
  call('HDEL', queue, 'paused')
  wake(ears)
end
return '1'
