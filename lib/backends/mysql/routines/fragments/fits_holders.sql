-- Whether the waiter `w` is compatible with the current holders. They all have one mode, so only permits need summing.
(NOT EXISTS (SELECT 1 FROM {{locks}} AS l WHERE l.`key` = w.`key` AND l.closed_until > v_now)
  AND COALESCE((SELECT h.mode = w.mode FROM {{holders}} AS h WHERE h.`key` = w.`key` AND h.closed_until > v_now LIMIT 1), 1)
  AND (w.mode <> 'p' OR (
    SELECT COALESCE(SUM(h.take), 0) + w.take <= LEAST(COALESCE(MIN(h.permits), w.permits), w.permits)
      FROM {{holders}} AS h WHERE h.`key` = w.`key` AND h.closed_until > v_now)))
