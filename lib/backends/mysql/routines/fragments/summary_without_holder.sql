-- The `owner` column after a shared holder of `v_take` permits has left. `count_holders` describes the summary.
IF(owner LIKE '{{summary_prefix}} %',
  CONCAT_WS(' ', SUBSTRING_INDEX(owner, ' ', 3), {{word(owner, 4)}} - v_take,
    {{word(owner, 5)}} - 1, {{word(owner, 6)}}),
  owner)
