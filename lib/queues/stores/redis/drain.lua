-- Lets a script run at maxmemory, where Redis refuses commands that may allocate unless the script has already written. A
-- deletion counts as a write even if it finds nothing. Only for scripts that a backlog needs to drain: pushes must be refused.
redis.call('HDEL', KEYS[1], '')
