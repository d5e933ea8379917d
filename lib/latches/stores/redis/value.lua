-- Returns the value of a counter.
return call('HGET', key, 'value') or '0'
