-- Updates the counters for messages that moved between two shelves. '' stands for outside the queue, and `p_spot` is
-- their lowest position on the new shelf. Each bound is assigned after its counter, and sees the new value. For messages
-- from outside, the caller splits the gaps.
CREATE PROCEDURE IF NOT EXISTS {{count}}(
  p_queue VARCHAR(200) {{ascii}}, p_from VARCHAR(32) {{ascii}}, p_to VARCHAR(32) {{ascii}}, p_spot BIGINT, p_count BIGINT
) SQL SECURITY INVOKER
BEGIN
  IF p_from <> '' AND p_to IN ('1', '2', '3') THEN
    CALL {{split_gaps}}(p_queue, p_to, p_spot, p_spot);
  END IF;

  UPDATE {{queues}}
     SET high = high + p_count * ((p_to = '1') - (p_from = '1')),
         usual = usual + p_count * ((p_to = '2') - (p_from = '2')),
         low = low + p_count * ((p_to = '3') - (p_from = '3')),
         later = later + p_count * ((p_to = 'l') - (p_from = 'l')),
         flying = flying + p_count * ((p_to = 'f') - (p_from = 'f')),
         behind = behind + p_count * ((p_to LIKE 'k%') - (p_from LIKE 'k%')),
         high_from = IF(p_to = '1', LEAST(high_from, p_spot), IF(high = 0, {{never}}, high_from)),
         usual_from = IF(p_to = '2', LEAST(usual_from, p_spot), IF(usual = 0, {{never}}, usual_from)),
         low_from = IF(p_to = '3', LEAST(low_from, p_spot), IF(low = 0, {{never}}, low_from)),
         later_from = IF(p_to = 'l', LEAST(later_from, p_spot), IF(later = 0, {{never}}, later_from)),
         flying_from = IF(p_to = 'f', LEAST(flying_from, p_spot), IF(flying = 0, {{never}}, flying_from))
   WHERE name = p_queue;
END;
