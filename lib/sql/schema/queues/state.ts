import type { RoutineDialect, Type } from './routine.js';
import { LENGTHS, SHELVES } from './tables.js';

/** Full and quoted names. */
export interface QueueNames {
  readonly queues: string;
  readonly messages: string;
  readonly notes: string;
  readonly outbox: string;
  /** On PostgreSQL alone. */
  readonly listen: string;
  readonly tell: string;
}

/** Before and behind all times and places. */
export const FIRST = '-9000000000000000000';
export const NEVER = '9000000000000000000';
/** In `until` of a message: the previous attempt timed out. Version 1 routines read it as no expiry. */
export const TIMED_OUT = '9000000000000000001';
/** Priorities are further apart than all times. */
export const PRIORITY = '1000000000000000000';

/** `v_seen` of a step that did not find what was counted. */
export const SOME_LOST = 1_000;
/** The last step of a sender is remembered for longer than this, and its row is told so once in a while. */
const REMEMBERED_US = 60_000_000;
const NOTED_US = 600_000_000;

const COUNTERS = Object.values(SHELVES);
const COLUMNS = [
  'last',
  'paused',
  ...COUNTERS.flatMap((count) => [count, `${count}_from`]),
  'behind',
  'ears',
] as const;

/** What all steps on a queue have. */
export const PARAMETERS = {
  p_queue: LENGTHS.queue,
  /** Where its dead letters go; '' for a queue of dead letters. */
  p_dead: LENGTHS.queue,
  /** '' for a step that may be done twice. */
  p_sender: LENGTHS.line,
  p_number: 'number',
} as const satisfies Readonly<Record<string, Type>>;

export const VARIABLES: Readonly<Record<string, Type>> = {
  ...Object.fromEntries(COLUMNS.map((column) => [`v_${column}`, column === 'ears' ? 'long' : 'number'])),
  v_now: 'number',
  // the last step of the sender
  v_did: 'number',
  v_answer: 'long',
  v_until: 'number',
  // the message that it is about: from where, and to where
  v_shelf: LENGTHS.line,
  v_to: LENGTHS.line,
  v_spot: 'number',
  v_place: 'number',
  v_heads: 'number',
  v_line: LENGTHS.line,
  v_front: 'number',
  // another message of its key
  k_id: LENGTHS.id,
  k_place: 'number',
  k_shelf: LENGTHS.line,
  k_from: 'number',
  // when something is due that this step has put there
  v_soon: 'number',
};

/** The number of all messages in a queue. */
export const TOTAL = [...COUNTERS, 'behind'].map((count) => `v_${count}`).join(' + ');
/** Of those that can be taken. */
export const READY = 'v_high + v_usual + v_low';

/** Parts of steps on a queue. */
export class QueueState {
  constructor(
    readonly sql: RoutineDialect,
    readonly names: QueueNames,
  ) {}

  /** @param lock FOR UPDATE, or nothing for a look */
  read(lock = ''): string {
    const { queues } = this.names;
    const columns = COLUMNS.map((column) => `q.${column}`).join(', ');
    const variables = COLUMNS.map((column) => `v_${column}`).join(', ');
    return `SELECT ${columns} INTO ${variables} FROM ${queues} AS q ${this.sql.whereName('q', 'p_queue')}${lock};`;
  }

  /** Locks the row of the queue until the end of the step, and makes it first if need be. */
  begin(): string {
    return `${this.read(' FOR UPDATE')}
    IF v_last IS NULL THEN
      ${this.insertRow('p_queue')}
      ${this.read(' FOR UPDATE')}
    END IF;
    SET v_now = ${this.sql.now};
    SET v_soon = ${NEVER};`;
  }

  insertRow(name: string): string {
    const { sql, names } = this;
    const values = COLUMNS.map((column) => {
      if (column === 'last') return sql.now;
      return column === 'ears' ? "''" : column.endsWith('_from') ? NEVER : '0';
    });
    const [into, unless] = sql.kind === 'mysql' ? ['IGNORE INTO', ''] : ['INTO', ' ON CONFLICT DO NOTHING'];
    return `INSERT ${into} ${names.queues} (name, ${COLUMNS.join(', ')}) VALUES (${name}, ${values.join(', ')})${unless};`;
  }

  save(): string {
    const { sql, names } = this;
    const changes = COLUMNS.map((column) => `${column} = v_${column}`).join(', ');
    return `UPDATE ${names.queues} SET ${changes} ${sql.whereLocked(names.queues, 'p_queue')};`;
  }

  /** The last step of the sender; `v_did` is NULL when there is none. */
  readLastRequest(): string {
    const { sql, names } = this;
    const sender = "CONCAT(p_queue, ' s', p_sender)";
    return `SET v_did = NULL;
    IF p_sender <> '' THEN
      SELECT n.mark, n.value, n.until INTO v_did, v_answer, v_until FROM ${names.notes} AS n ${sql.whereName('n', sender)};
    END IF;`;
  }

  saveLastRequest(answer: string): string {
    const { sql, names } = this;
    const sender = "CONCAT(p_queue, ' s', p_sender)";
    return `IF p_sender <> '' AND v_did IS NOT NULL AND v_until > v_now THEN
      UPDATE ${names.notes} SET mark = p_number, value = ${answer},
             until = CASE WHEN until < v_now + ${REMEMBERED_US} THEN v_now + ${NOTED_US} ELSE until END
       ${sql.whereLocked(names.notes, sender)};
    ELSEIF p_sender <> '' THEN
      DELETE FROM ${names.notes} WHERE name = ${sender};
      INSERT INTO ${names.notes} (name, mark, value, until) VALUES (${sender}, p_number, ${answer}, v_now + ${NOTED_US});
    END IF;`;
  }

  /** Where a message can be taken from, by its place. */
  shelfOf(place: string): string {
    const half = PRIORITY.replace('1', '5').slice(0, -1);
    return `CASE WHEN ${place} < -${half} THEN '1' WHEN ${place} < ${half} THEN '2' ELSE '3' END`;
  }

  /** The time at which a message of a FIFO queue was enqueued: its place without the priority. */
  timeOf(place: string): string {
    return `MOD(${place} + 2 * ${PRIORITY}, ${PRIORITY})`;
  }

  /**
   * Lets a message be taken, or puts it behind the first one of its key: by `v_line`, `v_place` and `v_heads` into `v_to`.
   * A `backdated` message, one that was delayed or in the outbox, goes ahead of a later one that has not been delivered.
   */
  enqueue(id: string, { backdated = false } = {}): string {
    const { sql, names } = this;
    const line = "CONCAT(p_queue, ' ', v_line)";
    const findLater = `SELECT CASE WHEN m.queue = p_queue AND m.heads = 1 AND m.deliveries = 0 AND ${this.timeOf('m.place')} > ${this.timeOf('v_place')}
                 THEN m.shelf END, m.place INTO k_shelf, k_place FROM ${names.messages} AS m WHERE m.id = k_id;`;
    const displace = `SET k_shelf = NULL;
          ${findLater}
          IF k_shelf IN ('1', '2', '3') THEN
            UPDATE ${names.messages} SET shelf = v_line, heads = 0 WHERE id = k_id;
            UPDATE ${names.notes} SET mark = LEAST(v_front, k_place), value = ${id} ${sql.whereLocked(names.notes, line)};
            ${this.decrement('k_shelf')}
            SET v_behind = v_behind + 1;
            SET v_heads = 1;
          END IF;`;
    return `SET v_to = ${this.shelfOf('v_place')};
      IF v_line <> '' AND p_dead <> '' AND v_heads = 0 THEN
        SET v_front = NULL;
        SELECT n.mark, n.value INTO v_front, k_id FROM ${names.notes} AS n ${sql.whereName('n', line)};
        IF v_front IS NULL THEN
          INSERT INTO ${names.notes} (name, mark, value, until) VALUES (${line}, ${NEVER}, ${id}, ${NEVER});
          SET v_heads = 1;
        ${backdated ? `ELSE ${displace}` : ''}
        END IF;
        IF v_heads = 0 THEN
          SET v_to = v_line;
          IF v_place < v_front THEN
            UPDATE ${names.notes} SET mark = v_place ${sql.whereLocked(names.notes, line)};
          END IF;
        END IF;
      END IF;`;
  }

  /** Counts a message where it is now. */
  increment(to: string, spot: string): string {
    return `${this.each(to, (count) => `SET v_${count} = v_${count} + 1; SET v_${count}_from = LEAST(v_${count}_from, ${spot});`)}
      IF ${to} LIKE 'k%' THEN SET v_behind = v_behind + 1; END IF;`;
  }

  /** And no longer where it was. */
  decrement(from: string): string {
    return `${this.each(from, (count) => `SET v_${count} = v_${count} - 1; SET v_${count}_from = CASE v_${count} WHEN 0 THEN ${NEVER} ELSE v_${count}_from END;`)}
      IF ${from} LIKE 'k%' THEN SET v_behind = v_behind - 1; END IF;`;
  }

  each(shelf: string, change: (count: string) => string): string {
    const cases = Object.entries(SHELVES).map(
      ([letter, count]) => `${shelf} = '${letter}' THEN ${change(count)}`,
    );
    return `IF ${cases.join('\n      ELSEIF ')}
      END IF;`;
  }

  /** The message whose turn it was has left, and the next of its key may be taken. */
  promoteNext(): string {
    const { sql, names } = this;
    const line = "CONCAT(p_queue, ' ', v_line)";
    return `SET v_front = NULL;
          SELECT n.mark INTO v_front FROM ${names.notes} AS n ${sql.whereName('n', line)};
          SET v_next = NULL;
          SET k_from = COALESCE(v_front, ${FIRST});
          -- places sort by priority first, so the earliest message is the first of one of the priorities
          WHILE k_from IS NOT NULL DO
            SET k_id = NULL;
            SET k_place = NULL;
            SELECT m.id, m.spot INTO k_id, k_place FROM ${names.messages} AS m${sql.forceIndex('shelves')}
             WHERE m.queue = p_queue AND m.shelf = v_line AND m.spot >= k_from ORDER BY m.spot LIMIT 1;
            IF v_next IS NULL THEN SET v_front = k_place; END IF;
            IF v_next IS NULL OR ${this.timeOf('k_place')} < ${this.timeOf('v_place')} THEN
              SET v_next = k_id;
              SET v_place = k_place;
            END IF;
            SET k_from = k_place - ${this.timeOf('k_place')} + ${PRIORITY};
          END WHILE;
          IF v_next IS NULL THEN
            DELETE FROM ${names.notes} ${sql.whereLocked(names.notes, line)};
          ELSE
            SET v_to = ${this.shelfOf('v_place')};
            UPDATE ${names.messages} SET shelf = v_to, spot = v_place, heads = 1 WHERE id = v_next;
            UPDATE ${names.notes} SET mark = v_front, value = v_next ${sql.whereLocked(names.notes, line)};
            SET v_behind = v_behind - 1;
            ${this.increment('v_to', 'v_place')}
          END IF;`;
  }

  /** There is no message where one was counted: looks from the beginning, and then counts anew and leaves it for this time. */
  recount(): string {
    return `SET v_place = ${FIRST};
          IF v_from = ${FIRST} THEN
            SELECT COUNT(*) INTO v_place FROM ${this.names.messages} AS m WHERE m.queue = v_in AND m.shelf = v_seek;
            SET v_seen = ${SOME_LOST};
            SET v_wanted = 0;
          END IF;
          IF v_in <> p_queue THEN
            SET d_from = ${FIRST};
            SET d_usual = CASE WHEN v_place < 0 THEN d_usual ELSE v_place END;
          ELSE
            ${this.each('v_seek', (count) => `SET v_${count}_from = ${FIRST}; SET v_${count} = CASE WHEN v_place < 0 THEN v_${count} ELSE v_place END;`)}
          END IF;`;
  }

  /** Whoever waits is noted, in the order in which they came; and who does not leaves the rest to others. */
  listen(): string {
    const { sql, names } = this;
    if (sql.kind !== 'postgres') return '';
    return `IF p_ear <> '' AND v_wanted > 0 THEN
      SET v_ears = ${names.listen}(v_ears, p_ear, GREATEST(v_now, LEAST(v_due, v_now + p_look)), v_now);
    ELSEIF ${READY} > 0 AND v_paused = 0 AND p_job IN ('serve', 'redrive', 'resume', 'purge') THEN
      SET v_ears = ${names.tell}(v_ears, 0, v_now);
    END IF;`;
  }

  /** On that condition, tells one process that waits that there is something, or at the time `due` will be. */
  notify(condition: string, ears = 'v_ears', due = '0'): string {
    const { sql, names } = this;
    if (sql.kind !== 'postgres') return '';
    return `IF ${condition} THEN
      SET ${ears} = ${names.tell}(${ears}, ${due}, v_now);
    END IF;`;
  }
}
