-- Returns the snapshot of the lock KEYS[1].
include('snapshot')
return snapshot(KEYS[1])
