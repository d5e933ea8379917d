-- The heartbeat of a process's queue entries: refreshes them for `p_longer_ms` more than a claim does. Returns a digit per
-- entry, which is 1 if it should claim again because the key may be available or the entry is gone, and otherwise 0.
-- A space and their new expiry follow.
CREATE OR REPLACE FUNCTION {{stay}}(p_keys text[], p_owners text[], p_longer_ms integer)
RETURNS text LANGUAGE sql {{planner_settings}} AS $$
  WITH heartbeat AS MATERIALIZED (
    SELECT clock_timestamp() + p_longer_ms * interval '1 millisecond' AS seen_at
  ), entries AS (
    SELECT * FROM unnest(p_keys, p_owners) WITH ORDINALITY AS e (key, owner, nth)
  ), locked AS MATERIALIZED (
    SELECT e.nth, own.row_id FROM entries AS e CROSS JOIN LATERAL (
      SELECT w.ctid AS row_id FROM {{waiters}} AS w
       WHERE w.key = e.key AND w.owner = e.owner AND w.ticket >= {{queue_front(e.key)}}
         AND w.seen_at > clock_timestamp() - {{waiter_ttl}}
       LIMIT 1 FOR UPDATE SKIP LOCKED) AS own
  ), refreshed AS (
    UPDATE {{waiters}} AS w SET seen_at = heartbeat.seen_at
      FROM heartbeat, locked AS e WHERE w.ctid = e.row_id
    RETURNING e.nth, w.key, w.mode, w.take, w.permits
  )
  SELECT string_agg(CASE WHEN own.nth IS NULL OR {{fits_holders}} THEN '1' ELSE '0' END, '' ORDER BY e.nth)
         || ' ' || (SELECT {{entry_expiry(seen_at)}} FROM heartbeat)
    FROM entries AS e LEFT JOIN refreshed AS own ON own.nth = e.nth
$$;
