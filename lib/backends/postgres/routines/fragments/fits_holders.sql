-- A condition: the queue entry `own` is compatible with the holders of its key. They all have one mode, so only permits
-- need to be added up.
(NOT coalesce((SELECT l.closed_until > clock_timestamp() FROM {{locks}} AS l {{latest(l, own.key)}}), false)
  AND coalesce((
    SELECT h.mode = own.mode FROM {{holders}} AS h
     WHERE h.key = own.key AND h.closed_until > clock_timestamp() LIMIT 1), true)
  AND (own.mode <> 'p' OR (
    SELECT coalesce(sum(h.take), 0) + own.take <= least(min(h.permits), own.permits) FROM {{holders}} AS h
     WHERE h.key = own.key AND h.closed_until > clock_timestamp())))
