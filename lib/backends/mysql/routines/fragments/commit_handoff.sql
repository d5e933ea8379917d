-- Commits under a named lock, which `sleep` and `turn` check: a row is visible before it is durable, so a crash could
-- undo a handoff that its successor has read.
SET v_ignored = GET_LOCK({{commit_lock_name(v_successor)}}, 0);
{{commit}};
SET v_ignored = RELEASE_LOCK({{commit_lock_name(v_successor)}});
