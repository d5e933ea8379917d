-- Keeps a derived table from being merged into the outer aggregate, which MariaDB 10.11 rejects under
-- ONLY_FULL_GROUP_BY from a session's second call on.
LIMIT 1000000
