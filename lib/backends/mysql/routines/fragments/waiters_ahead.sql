-- The table and condition that select the live waiters `a` ahead of the waiter `w`.
{{waiters}} AS a WHERE a.`key` = w.`key` AND a.ticket < w.ticket AND a.seen_at > v_now - {{waiter_ttl}}
