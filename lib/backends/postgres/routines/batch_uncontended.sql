-- Applies the entries of a `batch` whose keys have no waiters, other holders or tombstones, with one statement. Returns
-- their replies, and NULL for the other entries. Only the first entry of each key qualifies.
--
-- Only the inserts can wait, for a transaction that is creating the same key. They run first and in key order, so they
-- cannot deadlock, and after a short wait all entries are left to the caller.
--
-- A row that changed after the snapshot is checked again when it is locked. A missing row and the floor of the fencing
-- tokens are read from one snapshot, which sees all of a sweep or none of it.
CREATE OR REPLACE FUNCTION {{batch_uncontended}}(
  p_keys text[], p_owners text[], p_ttls_ms integer[], p_channels text[], p_delay_ms integer
) RETURNS text[] LANGUAGE plpgsql SET lock_timeout = '{{insert_timeout_ms}}ms' AS $$
#variable_conflict use_column
DECLARE
  v_now timestamptz := clock_timestamp();
  v_now_us bigint := {{now_us}};
  v_delay interval := p_delay_ms * interval '1 millisecond';
  v_replies text[] := array_fill(NULL::text, ARRAY[cardinality(p_keys)]);
  v_key text;
  v_reply text;
BEGIN
  FOR v_key, v_reply IN
    WITH entries AS MATERIALIZED (
      SELECT e.key, e.owner, e.channel, e.ttl_ms > 0 AS is_claim, v_now + e.ttl_ms * interval '1 millisecond' AS lease_end,
             (SELECT l.ctid FROM {{locks}} AS l {{latest(l, e.key)}}) AS row_id
        FROM unnest(p_keys, p_owners, p_ttls_ms, p_channels) WITH ORDINALITY AS e (key, owner, ttl_ms, channel, nth)
       WHERE e.key IS DISTINCT FROM p_keys[e.nth - 1]
    ), inserted AS (
      INSERT INTO {{locks}} (key, owner, fence, lease_until, closed_until, channel)
      SELECT e.key, e.owner, (SELECT greatest(max(f.fence) + 1, v_now_us) FROM {{fence_floor}} AS f WHERE f.one),
             e.lease_end, e.lease_end + v_delay, e.channel
        FROM entries AS e
       WHERE e.row_id IS NULL AND e.is_claim
         AND (SELECT true FROM {{tombstones}} AS t WHERE t.key = e.key LIMIT 1) IS NULL
      ON CONFLICT (key) DO NOTHING RETURNING key, 'g ' || fence
    ), locked AS MATERIALIZED (
      SELECT e.* FROM entries AS e CROSS JOIN LATERAL (
        SELECT FROM {{locks}} AS l
         WHERE l.ctid = e.row_id AND NOT l.crowded AND CASE
           WHEN e.is_claim THEN l.closed_until <= v_now AND l.marked_until <= v_now
           ELSE l.owner = e.owner AND NOT l.lingers AND l.lease_until > v_now END
           FOR UPDATE SKIP LOCKED) AS l
       WHERE e.row_id IS NOT NULL
    ), acquired AS (
      UPDATE {{locks}} AS l
         SET owner = e.owner, fence = greatest(l.fence + 1, v_now_us), lingers = false, channel = e.channel,
             lease_until = e.lease_end, closed_until = e.lease_end + v_delay
        FROM locked AS e WHERE l.ctid = e.row_id AND e.is_claim RETURNING l.key, 'g ' || l.fence
    ), released AS (
      UPDATE {{locks}} AS l SET {{freed}}, released = {{release_mark(e.owner)}}
        FROM locked AS e WHERE l.ctid = e.row_id AND NOT e.is_claim RETURNING l.key, '1'::text
    )
    TABLE inserted UNION ALL TABLE acquired UNION ALL TABLE released
  LOOP
    v_replies[array_position(p_keys, v_key)] := v_reply;
  END LOOP;
  RETURN v_replies;
EXCEPTION WHEN lock_not_available THEN
  RETURN array_fill(NULL::text, ARRAY[cardinality(p_keys)]);
END $$;
