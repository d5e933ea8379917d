-- Finds a message by its id. The planner inlines this function.
--
-- A plan made for an empty table may look for `id = …` in the other index, and later read all of it. Only the primary key
-- returns rows in this order without a sort, which the entry routines disable. Callers write through `row_id` for the
-- same reason.
CREATE OR REPLACE FUNCTION {{find_message}}(p_id text)
RETURNS TABLE (
  row_id tid, id text, queue text, shelf text, spot bigint, place bigint, until bigint, fence bigint,
  deliveries bigint, heads bigint, line text, death text
) LANGUAGE sql STABLE AS $$
  SELECT m.ctid, m.id, m.queue, m.shelf, m.spot, m.place, m.until, m.fence, m.deliveries, m.heads, m.line, m.death
    FROM {{messages}} AS m
   WHERE m.id >= p_id AND m.id <= p_id
   ORDER BY m.id DESC LIMIT 1
$$;
