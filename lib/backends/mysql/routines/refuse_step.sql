-- Sets `p_reply` to the refusal of a claim if another owner has a valid exclusive lease, and otherwise to NULL. It takes
-- no row lock, so a guarded transaction does not delay it.
CREATE PROCEDURE IF NOT EXISTS {{refuse_step}}(
  p_key VARCHAR(512) {{ascii}}, p_owner VARCHAR(128) {{ascii}},
  OUT p_reply VARCHAR(200) {{ascii}}
) SQL SECURITY INVOKER
BEGIN
  SELECT CONCAT('b ', (l.closed_until - {{now}}) / 1000, ' ', (
           SELECT COUNT(*) FROM {{waiters}} AS w WHERE w.`key` = p_key AND w.seen_at > {{now}} - {{waiter_ttl}}
         ), ' ', l.owner)
    INTO p_reply FROM {{locks}} AS l
   WHERE l.`key` = p_key AND l.owner <> p_owner AND l.lingers = 0 AND l.lease_until > {{now}};
END;
