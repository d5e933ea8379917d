-- Appends the claim to the wait queue. An exclusive entry has no other use for `take`, in any release, so one that
-- accepts a direct handoff stores its negated TTL there.
INSERT INTO {{waiters}} (`key`, owner, mode, take, permits, seen_at)
VALUES (p_key, p_owner, p_mode, IF(p_channel <> _ascii'', -p_ttl_ms, p_take), p_permits, {{now}});
