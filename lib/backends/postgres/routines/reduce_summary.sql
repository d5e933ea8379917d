-- Returns the `owner` column of a key's row after `p_holders` shared holders of `p_take` permits in total have left.
-- `count_holders` describes the summary.
CREATE OR REPLACE FUNCTION {{reduce_summary}}(p_summary text, p_take bigint, p_holders integer DEFAULT 1)
RETURNS text LANGUAGE plpgsql AS $$
DECLARE
  v_fields text[] := string_to_array(p_summary, ' ');
BEGIN
  IF v_fields[1] IS DISTINCT FROM '{{summary_prefix}}' THEN
    RETURN p_summary;
  END IF;
  RETURN concat_ws(' ', v_fields[1], v_fields[2], v_fields[3],
    v_fields[4]::bigint - p_take, v_fields[5]::bigint - p_holders, v_fields[6]);
END $$;
