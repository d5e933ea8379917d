-- A read-only poll for waiters without notifications. Returns a digit per queue entry: 1 if it can acquire the key or is
-- gone, 0 if it is first, and otherwise the number of earlier waiters plus one, up to 9.
CREATE OR REPLACE FUNCTION {{turn}}(p_keys text[], p_owners text[])
RETURNS text LANGUAGE sql {{planner_settings}} AS $$
  SELECT string_agg(CASE
      WHEN own.owner IS NULL THEN '1'
      WHEN ahead.total = 0 THEN CASE WHEN {{fits_holders}} THEN '1' ELSE '0' END
      WHEN own.mode <> 'e' AND ahead.has_same_mode AND {{fits_holders}}
       AND (own.mode = 's' OR ahead.taken + own.take + held.taken <= least(own.permits, ahead.permits, held.permits))
      THEN '1'
      ELSE least(9, ahead.total + 1)::text END, '' ORDER BY e.nth)
    FROM unnest(p_keys, p_owners) WITH ORDINALITY AS e (key, owner, nth)
    LEFT JOIN LATERAL (
      SELECT * FROM {{waiters}} AS w
       WHERE w.key = e.key AND w.owner = e.owner AND w.ticket >= {{queue_front(e.key)}}
         AND w.seen_at > clock_timestamp() - {{waiter_ttl}} LIMIT 1) AS own ON true
    LEFT JOIN LATERAL (
      SELECT count(*) AS total, bool_and(w.mode = own.mode) AS has_same_mode, sum(w.take) AS taken, min(w.permits) AS permits
        FROM {{queue_of(own.key)}} AS w
       WHERE w.ticket < own.ticket AND w.seen_at > clock_timestamp() - {{waiter_ttl}}) AS ahead ON true
    LEFT JOIN LATERAL (
      SELECT coalesce(sum(h.take), 0) AS taken, min(h.permits) AS permits
        FROM {{holders}} AS h WHERE h.key = own.key AND h.closed_until > clock_timestamp()) AS held ON true
$$;
