-- Answers the sum of a counter.
return call('HGET', key, 'value') or '0'
