-- Whether `p_key` has queue entries or unexpired tombstones.
(EXISTS (SELECT 1 FROM {{waiters}} AS w WHERE w.`key` = p_key)
  OR EXISTS (SELECT 1 FROM {{tombstones}} AS g WHERE g.`key` = p_key AND g.until > v_now))
