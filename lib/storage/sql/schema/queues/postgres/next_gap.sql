-- Returns the start and end of the first gap at or after `p_from`; see split_gaps.sql. Without one, both are above all
-- positions.
CREATE OR REPLACE FUNCTION {{next_gap}}(p_gaps bigint[], p_from bigint)
RETURNS bigint[] LANGUAGE plpgsql AS $$
DECLARE
  v_gap bigint[] := ARRAY[{{never}}, {{never}}];
BEGIN
  FOR i IN 1..cardinality(p_gaps) BY 2 LOOP
    IF p_gaps[i] >= p_from AND p_gaps[i] < v_gap[1] THEN
      v_gap := p_gaps[i:i + 1];
    END IF;
  END LOOP;
  RETURN v_gap;
END $$;
