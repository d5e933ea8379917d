-- Whether `p_key` has unexpired tombstones.
EXISTS (SELECT 1 FROM {{tombstones}} AS g WHERE g.`key` = p_key AND g.until > v_now)
