-- Returns the snapshot of the lock KEYS[1].
include('look')
return look(KEYS[1])
