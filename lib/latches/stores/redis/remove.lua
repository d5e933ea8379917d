-- Answers 1 when there was such a counter.
return call('DEL', key)
