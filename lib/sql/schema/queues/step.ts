/** The stored routine for every queue operation except push. */
import type { Routine } from './routine.js';
import { DEAD_VARIABLES, DeadLetters } from './dead-letters.js';
import { Outbox, OUTBOX_VARIABLES } from './outbox.js';
import {
  TOTAL,
  NEVER,
  PARAMETERS,
  READY,
  SOME_LOST,
  TIMED_OUT,
  VARIABLES,
  type QueueState,
} from './state.js';
import { LENGTHS } from './tables.js';

/** The number of due or expired messages that one call handles. */
const MAINTENANCE_BATCH = 100;
/** The retry delay after a counted message was not found. */
const LOST_US = 250_000;
/** The length of a current timestamp in µs. */
const DIGITS = 16;

/**
 * Processes settlements and renewals, then due messages, then new deliveries, one message at a time.
 *
 * Returns 'late', or `=DUE STUCK NOW DONE ENDED BURIED MORE`: the next due time, the number of stuck messages, the
 * time, the number received, purged or redriven (-1: no room for `p_only`), '1' or '0' per settlement, the new dead
 * letters, and 1 if a limit cut the batch short. Each delivery follows as `ID FENCE DELIVERIES KEY DEATH DATA`, where
 * DELIVERIES has a leading zero if the previous attempt timed out.
 */
export function step(state: QueueState): Routine {
  const { sql, names } = state;
  const letters = new DeadLetters(state);
  const outbox = new Outbox(state);
  const fields = ['id', 'shelf', 'spot', 'place', 'until', 'fence', 'deliveries', 'heads', 'line', 'death'];
  const message = (size = '0'): string => `SELECT ${size}, ${fields.map((field) => `m.${field}`).join(', ')}
          INTO v_size, ${fields.map((field) => (field === 'until' ? 'v_ends' : `v_${field}`)).join(', ')} FROM ${names.messages} AS m`;
  const head = `CONCAT('=', v_due, ' ', v_stuck, ' ', v_now, ' ', v_done, ' ', v_ended, ' ', v_more)`;
  const due = `SET v_due = ${NEVER};
    IF v_later > 0 THEN SET v_due = LEAST(v_due, v_later_from); END IF;
    IF v_flying > 0 THEN SET v_due = LEAST(v_due, v_flying_from); END IF;`;
  const part = (nth: number): string => `CAST(SUBSTRING(v_answer, ${nth * DIGITS + 1}, ${DIGITS}) AS SIGNED)`;
  const taken = `SELECT ${head} UNION ALL
      SELECT CONCAT(m.id, ' ', m.fence, CASE m.until WHEN ${TIMED_OUT} THEN ' 0' ELSE ' ' END, m.deliveries, ' ', m.turn, ' ', m.death, ' ', m.data) FROM ${names.messages} AS m${sql.forceIndex('shelves')}
       WHERE m.queue = p_queue AND m.shelf = 'f' AND m.spot = v_back AND m.fence > v_given AND m.fence <= v_last
         AND (p_dead = '' OR m.death = '')`;
  return {
    parameters: {
      ...PARAMETERS,
      // serve, keep, purge, redrive, pause or resume; on a dead-letter queue also expire, and reclaim, which first takes back
      // the letters whose delay or visibility timeout has ended
      p_job: 8,
      // The delivery limit, and the capacity and retention of the dead-letter queue.
      p_most: 'number',
      p_most_dead: 'number',
      p_keep_dead: 'number',
      p_take: 'number',
      // The visibility timeout.
      p_time: 'number',
      // For redrive: the maximum queue length, and -1 for LIFO.
      p_room: 'number',
      p_sign: 'number',
      // The waiting consumer's address or '', and the time until its next poll.
      p_ear: LENGTHS.queue,
      p_look: 'number',
      p_count: 'number',
      // the total size of the payloads to take
      p_bytes: 'number',
      // for purge and redrive: the id of a single dead letter, or ''
      p_only: LENGTHS.id,
    },
    variables: {
      ...VARIABLES,
      v_id: LENGTHS.id,
      v_ends: 'number',
      v_fence: 'number',
      v_deliveries: 'number',
      v_death: LENGTHS.death,
      v_size: 'number',
      // The shelf, lower bound and queue to search.
      v_seek: LENGTHS.line,
      v_from: 'number',
      v_in: LENGTHS.queue,
      // The message's next state.
      v_fate: 10,
      v_reason: LENGTHS.death,
      v_next: LENGTHS.id,
      v_seen: 'number',
      v_nth: 'number',
      v_goes: 'number',
      v_wanted: 'number',
      v_given: 'number',
      v_back: 'number',
      v_due: 'number',
      v_stuck: 'number',
      v_done: 'number',
      v_ended: 'long',
      v_bytes: 'number',
      v_more: 'number',
      v_lands: 'number',
      ...DEAD_VARIABLES,
      ...OUTBOX_VARIABLES,
    },
    cursorFields: {
      e_how: 8,
      e_id: LENGTHS.id,
      e_fence: 'number',
      e_more: 'number',
      e_reason: LENGTHS.death,
    },
    body: `
    -- to see whether it is there
    IF p_queue = '' THEN
    ${sql.returnRows("SELECT ''")}
    END IF;
    SET v_stuck = 0;
    SET v_done = 0;
    SET v_ended = '';
    SET v_more = 0;
    IF p_job = 'serve' AND p_take > 0 AND p_dead <> '' THEN
      ${letters.check()}
    END IF;
    -- who only asks, and for whom there is nothing, writes nothing
    IF p_job = 'serve' AND p_count = 0 AND p_ear = '' AND d_overdue IS NULL THEN
      ${outbox.peek()}
      ${state.read()}
      ${state.readLastRequest()}
      SET v_now = ${sql.nowUs};
      ${due}
      IF o_id IS NULL AND COALESCE(v_did, 0) < p_number AND v_due > v_now AND (COALESCE(v_paused, 0) = 1 OR COALESCE(${READY}, 0) = 0) THEN
        SET v_ended = ' ';
    ${sql.returnRows(`SELECT ${head}`)}
      END IF;
      SET v_last = NULL;
    END IF;

    ${state.begin()}
    ${state.readLastRequest()}
    IF v_did >= p_number AND v_until > v_now THEN
      IF v_did > p_number THEN
    ${sql.returnRows("SELECT 'late'")}
      END IF;
      SET v_given = ${part(0)};
      SET v_last = ${part(1)};
      SET v_back = ${part(2)};
      SET v_ended = SUBSTRING(v_answer, ${3 * DIGITS + 1});
      SET v_due = v_now;
      SET v_more = LEAST(p_take, 1);
    ${sql.returnRows(taken)}
    END IF;

    IF p_job = 'pause' THEN SET v_paused = 1; END IF;
    IF p_job = 'resume' THEN SET v_paused = 0; END IF;
    SET v_given = v_last;
    SET v_back = v_now + p_time;
    SET v_wanted = p_take;
    SET v_seen = 0;
    SET v_nth = 0;
    SET d_buried = '';
    SET v_bytes = 0;
    SET v_lands = CASE WHEN p_job = 'reclaim' OR (p_job = 'serve' AND p_take > 0) THEN 1 ELSE 0 END;
    IF p_job IN ('serve', 'purge', 'redrive') THEN
      ${outbox.admit()}
    END IF;
    IF d_overdue = 1 THEN
      ${letters.retain()}
    END IF;
    SET v_goes = 1;
    IF p_job = 'redrive' THEN
      ${letters.read()}
      IF p_only = '' THEN SET v_wanted = LEAST(v_wanted, p_room - (${TOTAL}), d_usual); END IF;
    END IF;
    OPEN given;
    WHILE v_goes = 1 DO
      -- which message comes next; who takes none leaves late deliveries to those who may still end them
      SET v_id = NULL;
      SET v_fate = '';
      SET v_in = p_queue;
      SET v_seek = '';
      IF v_nth < p_count THEN
        FETCH given INTO e_how, e_id, e_fence, e_more, e_reason;
        SET v_nth = v_nth + 1;
        ${message()} WHERE m.id = e_id AND m.queue = p_queue;
        IF v_id IS NULL THEN SET v_ended = CONCAT(v_ended, '0'); END IF;
      ELSEIF v_lands = 1 AND v_later > 0 AND v_later_from <= v_now AND v_seen < ${MAINTENANCE_BATCH} THEN
        SET v_seek = 'l';
        SET v_from = v_later_from;
      ELSEIF v_lands = 1 AND v_flying > 0 AND v_flying_from <= v_now AND v_seen < ${MAINTENANCE_BATCH} THEN
        SET v_seek = 'f';
        SET v_from = v_flying_from;
      ELSEIF p_dead = '' AND d_swept IS NULL AND (v_lands = 1 OR p_job IN ('expire', 'purge')) THEN
        ${letters.expireOwn()}
      ELSEIF p_only <> '' AND v_wanted > 0 THEN
        SET v_wanted = 0;
        IF p_job = 'redrive' THEN SET v_in = p_dead; END IF;
        ${message()} WHERE m.id = p_only AND m.queue = v_in;
        IF v_shelf <> '2' THEN
          SET v_id = NULL;
        ELSEIF v_id IS NOT NULL AND p_job = 'redrive' AND ${TOTAL} >= p_room THEN
          SET v_id = NULL;
          SET v_done = -1;
        END IF;
      ELSEIF p_job = 'redrive' AND v_wanted > 0 THEN
        SET v_in = p_dead;
        SET v_seek = '2';
        SET v_from = d_from;
      ELSEIF v_wanted > 0 AND ${READY} > 0 AND v_seen < ${2 * MAINTENANCE_BATCH} AND (p_job = 'purge' OR (p_job = 'serve' AND v_paused = 0)) THEN
        SET v_seek = CASE WHEN v_high > 0 THEN '1' WHEN v_usual > 0 THEN '2' ELSE '3' END;
        SET v_from = CASE v_seek WHEN '1' THEN v_high_from WHEN '2' THEN v_usual_from ELSE v_low_from END;
      ELSEIF v_wanted > 0 AND p_job = 'purge' AND v_later > 0 THEN
        SET v_seek = 'l';
        SET v_from = v_later_from;
      ELSEIF v_wanted > 0 AND p_job = 'purge' AND v_behind > 0 THEN
        ${message()}${sql.forceIndex('shelves')}
         WHERE m.queue = p_queue AND m.shelf > 'k' AND m.shelf < 'l' ORDER BY m.shelf, m.spot LIMIT 1;
        IF v_id IS NULL THEN SET v_behind = 0; END IF;
      ELSE
        SET v_goes = 0;
      END IF;

      IF v_seek <> '' THEN
        ${message('OCTET_LENGTH(m.data)')}${sql.forceIndex('shelves')}
         WHERE m.queue = v_in AND m.shelf = v_seek AND m.spot >= v_from ORDER BY m.spot LIMIT 1 FOR UPDATE SKIP LOCKED;
        IF v_id IS NULL THEN
          -- somebody has it locked, or has changed the rows by hand: from the beginning, or as it is now
          ${state.recount()}
        ELSEIF v_in = p_queue THEN
          ${state.each('v_seek', (count) => `SET v_${count}_from = v_spot;`)}
        END IF;
      END IF;

      -- what becomes of it
      IF v_id IS NULL THEN
        SET v_fate = '';
      ELSEIF p_job = 'purge' THEN
        SET v_fate = 'gone';
        SET v_wanted = v_wanted - 1;
        SET v_done = v_done + 1;
      ELSEIF p_job = 'redrive' THEN
        SET v_fate = 'enter';
        SET v_wanted = v_wanted - 1;
        SET v_done = v_done + 1;
        SET v_last = GREATEST(v_last + 1, v_now);
        SET v_place = p_sign * v_last;
        -- with a new fence, so that a consumer from before its death cannot settle it
        SET v_fence = v_last;
        SET v_deliveries = 0;
        SET v_shelf = '';
        ${letters.takeOut()}
      ELSEIF v_seek IN ('l', 'f') THEN
        SET v_seen = v_seen + 1;
        SET v_reason = 'timeout';
        IF v_spot <= v_now THEN
          SET v_fate = CASE WHEN v_seek = 'l' THEN 'enter' WHEN p_dead <> '' AND (v_deliveries >= p_most OR v_death <> '') THEN 'dead' ELSE 'ready' END;
          IF v_fate = 'ready' THEN SET v_ends = ${TIMED_OUT}; END IF;
        END IF;
      ELSEIF v_seek <> '' THEN
        IF v_line <> '' AND v_deliveries = 0 AND (${state.timeOf('v_place')} >= o_pending
           OR (v_later > 0 AND v_later_from <= v_now AND ${state.timeOf('v_place')} > v_later_from)) THEN
          -- an earlier message of its key may be among those that are still to be enqueued
          SET v_more = 1;
          SET v_wanted = 0;
        ELSEIF p_dead <> '' AND (v_death <> '' OR (v_deliveries = 0 AND v_ends <= v_now)) THEN
          SET v_fate = 'dead';
          SET v_reason = 'expired';
          SET v_seen = v_seen + 1;
        ELSEIF v_done > 0 AND v_bytes + v_size > p_bytes THEN
          SET v_more = 1;
          SET v_wanted = 0;
        ELSE
          SET v_bytes = v_bytes + v_size;
          SET v_fate = 'given';
          SET v_wanted = v_wanted - 1;
          SET v_done = v_done + 1;
          SET v_last = GREATEST(v_last + 1, v_now);
          SET v_fence = v_last;
          SET v_deliveries = v_deliveries + 1;
          SET e_more = p_time;
        END IF;
      ELSEIF v_fence > e_fence OR (e_how = 'keep' AND (v_fence < e_fence OR v_shelf NOT IN ('f', '1', '2', '3'))) THEN
        SET v_ended = CONCAT(v_ended, '0');
      ELSE
        SET v_ended = CONCAT(v_ended, '1');
        IF e_how = 'ack' THEN
          SET v_fate = 'gone';
        ELSEIF e_how = 'keep' THEN
          SET v_fate = 'given';
        ELSEIF e_how <> 'return' AND p_dead <> '' AND (e_how = 'bury' OR v_deliveries >= p_most) THEN
          SET v_fate = 'dead';
          SET v_reason = e_reason;
        ELSE
          -- with a number of its own, so that nothing more comes of this delivery
          SET v_last = GREATEST(v_last + 1, v_now);
          SET v_fence = v_last;
          IF e_how = 'return' THEN SET v_deliveries = GREATEST(v_deliveries - 1, 0); ELSE SET v_ends = ${NEVER}; END IF;
          SET v_fate = CASE WHEN e_how = 'nack' AND e_more > 0 THEN 'later' ELSE 'ready' END;
        END IF;
      END IF;

      IF v_fate <> '' THEN
        SET v_to = '';
        IF v_fate = 'dead' THEN
          ${letters.bury()}
        ELSEIF v_fate = 'gone' THEN
          DELETE FROM ${names.messages} WHERE id = v_id;
        ELSEIF v_fate = 'enter' THEN
          ${state.enqueue('v_id', { backdated: true })}
          SET v_spot = v_place;
        ELSEIF v_fate = 'ready' THEN
          SET v_to = ${state.shelfOf('v_place')};
          SET v_spot = v_place;
        ELSE
          SET v_to = CASE v_fate WHEN 'later' THEN 'l' ELSE 'f' END;
          SET v_spot = v_now + e_more;
          SET v_soon = LEAST(v_soon, v_spot);
        END IF;
        ${state.decrement('v_shelf')}
        IF v_to <> '' THEN
          ${state.increment('v_to', 'v_spot')}
          UPDATE ${names.messages} SET queue = p_queue, shelf = v_to, spot = v_spot, place = v_place, fence = v_fence, deliveries = v_deliveries, heads = v_heads,
                 until = v_ends, death = v_death WHERE id = v_id;
        ELSEIF v_heads = 1 THEN
          ${state.promoteNext()}
        END IF;
      END IF;
    END WHILE;
    CLOSE given;

    ${due}
    SET v_ended = CONCAT(v_ended, ' ', d_buried);
    IF v_more = 1 OR v_seen >= ${MAINTENANCE_BATCH} OR o_pending < ${NEVER} THEN
      IF v_wanted > 0 AND v_paused = 0 THEN SET v_more = 1; END IF;
      SET v_due = v_now + CASE WHEN v_seen >= ${SOME_LOST} THEN ${LOST_US} ELSE 0 END;
    END IF;
    ${outbox.poll()}
    ${state.listen()}
    ${state.notify(`v_soon < ${NEVER}`, 'v_ears', 'v_soon')}
    IF d_last IS NOT NULL THEN
      ${state.notify("d_buried <> ''", 'd_ears')}
      ${letters.save()}
    END IF;
    ${state.save()}
    ${state.saveLastRequest('CONCAT(v_given, v_last, v_back, v_ended)')}
    ${sql.returnRows(taken)}`,
  };
}
