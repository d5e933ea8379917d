-- Deletes a counter. Returns 1 if it existed.
return call('DEL', key)
