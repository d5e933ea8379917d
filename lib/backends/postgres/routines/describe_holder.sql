-- Returns the busy reply of `claim` if another owner holds the key exclusively, and otherwise NULL. It locks nothing, so
-- a claim that would not wait for the key does not wait for its row either.
CREATE OR REPLACE FUNCTION {{describe_holder}}(p_key text, p_owner text)
RETURNS text LANGUAGE plpgsql AS $$
#variable_conflict use_column
BEGIN
  RETURN (
    SELECT format('b %s %s %s',
      {{ms_until(l.closed_until)}},
      (SELECT count(*) FROM {{queue_of(p_key)}} AS w WHERE w.seen_at > clock_timestamp() - {{waiter_ttl}}),
      l.owner)
      FROM {{locks}} AS l
     WHERE {{is_latest(l, p_key)}} AND l.owner <> p_owner AND l.lease_until > clock_timestamp() AND NOT l.lingers);
END $$;
