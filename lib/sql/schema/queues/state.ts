/** Generates the SQL that the queue routines share: locking, counters, idempotency and per-key ordering. */
import type { SqlDialect } from '../../dialect.js';
import type { Type } from './routine.js';
import { LENGTHS, SHELVES } from './tables.js';

/** Qualified and quoted names. */
export interface QueueNames {
  readonly queues: string;
  readonly messages: string;
  readonly notes: string;
  readonly outbox: string;
  /** PostgreSQL only. */
  readonly listen: string;
  readonly tell: string;
}

/** Sentinels below and above all times and positions. */
export const FIRST = '-9000000000000000000';
export const NEVER = '9000000000000000000';
/** In `until` of a message: the previous attempt timed out. Version 1 routines read it as no expiry. */
export const TIMED_OUT = '9000000000000000001';
/** The distance between priorities, which exceeds any timestamp. */
export const PRIORITY = '1000000000000000000';

/** The value of `v_seen` after a counted message was not found. */
export const SOME_LOST = 1_000;
/** A sender's last request is kept at least this long. Its expiry is extended only occasionally, to `NOTED_US`. */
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

/** The leading parameters of both routines. */
export const PARAMETERS = {
  p_queue: LENGTHS.queue,
  /** The dead-letter queue, or '' if this is one. */
  p_dead: LENGTHS.queue,
  /** '' if the request needs no deduplication. */
  p_sender: LENGTHS.line,
  p_number: 'number',
} as const satisfies Readonly<Record<string, Type>>;

export const VARIABLES: Readonly<Record<string, Type>> = {
  ...Object.fromEntries(COLUMNS.map((column) => [`v_${column}`, column === 'ears' ? 'long' : 'number'])),
  v_now: 'number',
  // The sender's last request.
  v_did: 'number',
  v_answer: 'long',
  v_until: 'number',
  // The current message, with its source and destination.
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
  // The earliest due time that this call has scheduled.
  v_soon: 'number',
};

/** The number of all messages in a queue. */
export const TOTAL = [...COUNTERS, 'behind'].map((count) => `v_${count}`).join(' + ');
/** The number of deliverable messages. */
export const READY = 'v_high + v_usual + v_low';

/** The fragments work on variables that {@link begin} loads from the queue's row and {@link save} writes back. */
export class QueueState {
  constructor(
    readonly sql: SqlDialect,
    readonly names: QueueNames,
  ) {}

  /** @param lock an optional locking clause */
  read(lock = ''): string {
    const { queues } = this.names;
    const columns = COLUMNS.map((column) => `q.${column}`).join(', ');
    const variables = COLUMNS.map((column) => `v_${column}`).join(', ');
    return `SELECT ${columns} INTO ${variables} FROM ${queues} AS q ${this.sql.whereName('q', 'p_queue')}${lock};`;
  }

  /** Locks the queue's row for the transaction, creating it if necessary. */
  begin(): string {
    return `${this.read(' FOR UPDATE')}
    IF v_last IS NULL THEN
      ${this.insertRow('p_queue')}
      ${this.read(' FOR UPDATE')}
    END IF;
    SET v_now = ${this.sql.nowUs};
    SET v_soon = ${NEVER};`;
  }

  insertRow(name: string): string {
    const { sql, names } = this;
    const values = COLUMNS.map((column) => {
      if (column === 'last') return sql.nowUs;
      return column === 'ears' ? "''" : column.endsWith('_from') ? NEVER : '0';
    });
    const row = `${names.queues} (name, ${COLUMNS.join(', ')}) VALUES (${name}, ${values.join(', ')})`;
    return `${sql.insertIgnore(row)};`;
  }

  save(): string {
    const { sql, names } = this;
    const changes = COLUMNS.map((column) => `${column} = v_${column}`).join(', ');
    return `UPDATE ${names.queues} SET ${changes} ${sql.whereLocked(names.queues, 'p_queue')};`;
  }

  /** Leaves `v_did` NULL if the sender has no earlier request. */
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

  /** The ready shelf for a position's priority. */
  shelfOf(place: string): string {
    const half = PRIORITY.replace('1', '5').slice(0, -1);
    return `CASE WHEN ${place} < -${half} THEN '1' WHEN ${place} < ${half} THEN '2' ELSE '3' END`;
  }

  /** The time at which a message of a FIFO queue was enqueued: its place without the priority. */
  timeOf(place: string): string {
    return `MOD(${place} + 2 * ${PRIORITY}, ${PRIORITY})`;
  }

  /**
   * Makes a message deliverable or queues it behind the head of its key. Reads `v_line`, `v_place` and `v_heads`, and
   * sets `v_to`. A `backdated` message, one that was delayed or in the outbox, goes ahead of a later undelivered one.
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

  /** Counts a message on its new shelf. */
  increment(to: string, spot: string): string {
    return `${this.each(to, (count) => `SET v_${count} = v_${count} + 1; SET v_${count}_from = LEAST(v_${count}_from, ${spot});`)}
      IF ${to} LIKE 'k%' THEN SET v_behind = v_behind + 1; END IF;`;
  }

  /** Removes a message from the count of its old shelf. */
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

  /** Makes the next message of a key deliverable after its head has left. */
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

  /** Handles a counted message that was not found: rescans from the start, then corrects the count and stops. */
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

  /** Registers a waiting consumer in FIFO order. Otherwise wakes another consumer for the remaining messages. */
  listen(): string {
    const { sql, names } = this;
    if (sql.kind !== 'postgres') return '';
    return `IF p_ear <> '' AND v_wanted > 0 THEN
      SET v_ears = ${names.listen}(v_ears, p_ear, GREATEST(v_now, LEAST(v_due, v_now + p_look)), v_now);
    ELSEIF ${READY} > 0 AND v_paused = 0 AND p_job IN ('serve', 'redrive', 'resume', 'purge') THEN
      SET v_ears = ${names.tell}(v_ears, 0, v_now);
    END IF;`;
  }

  /** If the condition holds, notifies one consumer of a message that is ready now or at `due`. */
  notify(condition: string, ears = 'v_ears', due = '0'): string {
    const { sql, names } = this;
    if (sql.kind !== 'postgres') return '';
    return `IF ${condition} THEN
      SET ${ears} = ${names.tell}(${ears}, ${due}, v_now);
    END IF;`;
  }
}
