-- Fragment that precedes a script with a deadline. The last argument is the deadline in ms, which the script does not see.
do
  local time = redis.call('TIME')
  if time[1] * 1000 + math.floor(time[2] / 1000) > tonumber(table.remove(ARGV)) then
    return 'expired'
  end
end
