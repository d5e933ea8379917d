/** Generates the SQL that dead-letters, expires and redrives messages. */
import type { Type } from './routine.js';
import { NEVER, type QueueState } from './state.js';

/** The retry delay when the dead-letter queue is full. */
const STUCK_US = 10_000_000;
/** The number of expired dead letters that one operation deletes. */
const SWEPT = 100;

/** Variables for the dead-letter queue's row and for newly added messages. */
export const DEAD_VARIABLES: Readonly<Record<string, Type>> = {
  d_last: 'number',
  // those that are not counted in `d_usual`
  d_others: 'number',
  d_usual: 'number',
  d_from: 'number',
  d_ears: 'long',
  // `id,deliveries,cause;` of each
  d_buried: 'long',
  d_keep: 'number',
  d_overdue: 'number',
  d_swept: 'number',
};

export class DeadLetters {
  constructor(private readonly state: QueueState) {}

  /** Locks the dead-letter queue's row, always after that of the source queue. */
  read(): string {
    const { sql, names } = this.state;
    const row = `SELECT q.last, q.high + q.low + q.later + q.flying + q.behind, q.usual, q.usual_from, q.ears
            INTO d_last, d_others, d_usual, d_from, d_ears FROM ${names.queues} AS q ${sql.whereName('q', 'p_dead')} FOR UPDATE;`;
    return `IF d_last IS NULL THEN
            ${row}
            IF d_last IS NULL THEN
              ${this.state.insertRow('p_dead')}
              ${row}
            END IF;
          END IF;`;
  }

  save(): string {
    const { sql, names } = this.state;
    return `UPDATE ${names.queues} SET last = d_last, usual = d_usual, usual_from = d_from, ears = d_ears ${sql.whereLocked(names.queues, 'p_dead')};`;
  }

  /** Sets `d_overdue`, without locking, if {@link retain} has work to do. */
  check(): string {
    const { sql, names } = this.state;
    return `SELECT q.usual, q.usual_from INTO d_usual, d_from FROM ${names.queues} AS q ${sql.whereName('q', 'p_dead')};
      IF d_usual > 0 THEN
        ${this.readRetention('p_dead')}
        IF COALESCE(d_keep, 0) <> p_keep_dead OR d_from < ${sql.nowUs} - p_keep_dead THEN SET d_overdue = 1; END IF;
      END IF;`;
  }

  /** Records the retention and applies it, once in an operation on the source queue. */
  retain(): string {
    const { notes } = this.state.names;
    return `IF d_swept IS NULL THEN
          ${this.read()}
          ${this.readRetention('p_dead')}
          IF COALESCE(d_keep, 0) <> p_keep_dead THEN
            SET d_keep = p_keep_dead;
            DELETE FROM ${notes} WHERE name = CONCAT(p_dead, ' r');
            INSERT INTO ${notes} (name, mark, value, until) VALUES (CONCAT(p_dead, ' r'), d_keep, '', ${NEVER});
          END IF;
          ${this.expire('p_dead', 'd_usual', 'd_from')}
        END IF;`;
  }

  /** Applies the recorded retention in an operation on the dead-letter queue itself. */
  expireOwn(): string {
    return `${this.readRetention('p_queue')}
        ${this.expire('p_queue', 'v_usual', 'v_usual_from')}`;
  }

  /** Dead-letters the message. If there is no room, it stays in its queue, undeliverable, and keeps its cause. */
  bury(): string {
    const { names } = this.state;
    return `${this.retain()}
          SET v_reason = CASE WHEN v_death = '' THEN CONCAT(',', v_deliveries, ',', v_reason) ELSE SUBSTRING(v_death, POSITION(',' IN v_death)) END;
          SET v_death = CONCAT(v_now, v_reason);
          IF d_usual + d_others >= p_most_dead THEN
            SET v_stuck = v_stuck + 1;
            SET v_to = 'f';
            SET v_spot = v_now + ${STUCK_US};
          ELSE
            SET d_last = GREATEST(d_last + 1, v_now);
            UPDATE ${names.messages} SET queue = p_dead, shelf = '2', spot = d_last, place = d_last, until = ${NEVER}, fence = d_last,
                   deliveries = 0, heads = 0, death = v_death WHERE id = v_id;
            SET d_usual = d_usual + 1;
            SET d_from = LEAST(d_from, d_last);
            SET d_buried = CONCAT(d_buried, v_id, v_reason, ';');
          END IF;`;
  }

  /** Resets a redriven message and removes it from the dead-letter count. */
  takeOut(): string {
    return `SET v_ends = ${NEVER};
        SET v_death = '';
        IF p_only = '' THEN SET d_from = v_spot; END IF;
        SET d_usual = d_usual - 1;`;
  }

  private readRetention(queue: string): string {
    return `SELECT n.mark INTO d_keep FROM ${this.state.names.notes} AS n WHERE n.name = CONCAT(${queue}, ' r');`;
  }

  private expire(queue: string, count: string, from: string): string {
    const { sql, names } = this.state;
    return `SET d_swept = 0;
          WHILE d_swept < ${SWEPT} AND ${count} > 0 AND ${from} < v_now - d_keep DO
            SET v_next = NULL;
            SELECT m.id, m.spot INTO v_next, v_front FROM ${names.messages} AS m${sql.forceIndex('shelves')}
             WHERE m.queue = ${queue} AND m.shelf = '2' AND m.spot >= ${from} ORDER BY m.spot LIMIT 1;
            IF v_next IS NULL THEN
              -- the rows were deleted by hand
              SET ${count} = 0;
            ELSE
              SET ${from} = v_front;
              IF ABS(v_front) < v_now - d_keep THEN
                DELETE FROM ${names.messages} WHERE id = v_next;
                SET ${count} = ${count} - 1;
                SET d_swept = d_swept + 1;
              ELSE
                SET d_swept = ${SWEPT};
              END IF;
            END IF;
          END WHILE;`;
  }
}
