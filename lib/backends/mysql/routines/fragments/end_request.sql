-- Ends what `begin_request` has opened.
{{commit}};
SET SESSION innodb_lock_wait_timeout = v_saved_timeout, SESSION group_concat_max_len = v_saved_length;
SELECT v_reply AS reply;
