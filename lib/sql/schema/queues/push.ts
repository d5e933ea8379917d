import type { SqlKind } from '../../dialect.js';
import { Outbox, OUTBOX_VARIABLES } from './outbox.js';
import type { Routine } from './routine.js';
import { TOTAL, NEVER, PARAMETERS, PRIORITY, READY, VARIABLES, type QueueState } from './state.js';
import { LENGTHS } from './tables.js';

/**
 * The routine that enqueues messages. Returns 'late' for an outdated request. Otherwise it returns space-separated
 * pairs: the index and original ID of each duplicate, and the first index and 'full' for each rejected batch.
 */
export function push(state: QueueState): Routine {
  const { sql, names } = state;
  const once = "CONCAT(p_queue, ' ', a_once)";
  return {
    parameters: {
      ...PARAMETERS,
      // The maximum queue length.
      p_most: 'number',
      // -1 for LIFO.
      p_sign: 'number',
      p_count: 'number',
    },
    variables: {
      ...VARIABLES,
      ...OUTBOX_VARIABLES,
      v_nth: 'number',
      v_batch: 'number',
      v_full: 'number',
      v_old: 'number',
      v_first: LENGTHS.id,
    },
    cursorFields: {
      a_batch: 'number',
      a_size: 'number',
      // how many of the batch have a dedupe.id
      a_marked: 'number',
      a_id: LENGTHS.id,
      a_line: LENGTHS.line,
      a_turn: LENGTHS.turn,
      a_priority: 'number',
      a_delay: 'number',
      a_until: 'number',
      a_once: LENGTHS.line,
      a_once_until: 'number',
      a_data: 'long',
    },
    body: `
    -- to see whether it is there
    IF p_queue = '' THEN
    ${sql.returnRows("SELECT ''")}
    END IF;
    ${state.begin()}
    ${state.readLastRequest()}
    IF v_did >= p_number AND v_until > v_now THEN
    ${sql.returnRows("SELECT CASE WHEN v_did = p_number THEN v_answer ELSE 'late' END")}
    END IF;
    ${new Outbox(state).admit()}
    SET v_answer = '';
    SET v_nth = 0;
    SET v_batch = -1;
    OPEN given;
    WHILE v_nth < p_count DO
      FETCH given INTO a_batch, a_size, a_marked, a_id, a_line, a_turn, a_priority, a_delay, a_until, a_once, a_once_until, a_data;
      IF a_batch <> v_batch THEN
        SET v_batch = a_batch;
        SET v_full = 0;
        IF ${TOTAL} + a_size > p_most THEN
          SET v_old = 0;
          IF a_marked > 0 THEN
            SELECT COUNT(*) INTO v_old FROM ${rowsOf(sql.kind)} AS t
              JOIN ${names.notes} AS n ON n.name = ${inNotes(sql.kind, "CONCAT(p_queue, ' ', t.once)")}
             WHERE t.batch = a_batch AND t.once <> '' AND n.until > v_now;
          END IF;
          IF a_size > v_old AND ${TOTAL} + a_size - v_old > p_most THEN
            SET v_full = 1;
            SET v_answer = CONCAT(v_answer, v_nth, ' full ');
          END IF;
        END IF;
      END IF;
      SET v_first = NULL;
      IF v_full = 0 AND a_once <> '' THEN
        SELECT n.value INTO v_first FROM ${names.notes} AS n WHERE n.name = ${once} AND n.until > v_now;
        IF v_first IS NULL THEN
          DELETE FROM ${names.notes} WHERE name = ${once};
          INSERT INTO ${names.notes} (name, mark, value, until) VALUES (${once}, v_now, a_id, v_now + a_once_until);
        ELSE
          SET v_answer = CONCAT(v_answer, v_nth, ' ', v_first, ' ');
        END IF;
      END IF;
      IF v_full = 0 AND v_first IS NULL THEN
        SET v_last = GREATEST(v_last + 1, v_now);
        SET v_place = a_priority * ${PRIORITY} + p_sign * (v_last + a_delay);
        SET v_line = a_line;
        SET v_heads = 0;
        IF a_delay > 0 THEN
          SET v_to = 'l';
          -- equal times would come due in the order of their ids
          SET v_spot = v_now + a_delay + v_nth;
          SET v_soon = LEAST(v_soon, v_spot);
        ELSE
          SET v_spot = v_place;
          ${state.enqueue('a_id')}
        END IF;
        INSERT INTO ${names.messages} (id, queue, shelf, spot, place, until, fence, deliveries, heads, line, turn, death, data)
        VALUES (a_id, p_queue, v_to, v_spot, v_place, CASE WHEN a_until < 0 THEN ${NEVER} ELSE v_now + a_until END,
                0, 0, v_heads, v_line, a_turn, '', a_data);
        ${state.increment('v_to', 'v_spot')}
      END IF;
      SET v_nth = v_nth + 1;
    END WHILE;
    CLOSE given;
    ${state.notify(`${READY} > 0`)}
    ${state.notify(`v_soon < ${NEVER}`, 'v_ears', 'v_soon')}
    ${state.save()}
    ${state.saveLastRequest('v_answer')}
    ${sql.returnRows('SELECT v_answer')}`,
  };
}

/** The batch and the `once` of each message. */
function rowsOf(kind: SqlKind): string {
  return kind === 'postgres'
    ? '(SELECT (e->>0)::bigint AS batch, e->>9 AS once FROM jsonb_array_elements(p_doc) AS e)'
    : `JSON_TABLE(p_doc, '$[*]' COLUMNS (batch BIGINT PATH '$[0]', once VARCHAR(${LENGTHS.line}) PATH '$[9]'))`;
}

function inNotes(kind: SqlKind, name: string): string {
  return kind === 'postgres' ? name : `CONVERT(${name} USING ascii) COLLATE ascii_bin`;
}
