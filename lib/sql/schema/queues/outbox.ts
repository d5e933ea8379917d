/** Generates the SQL of the transactional outbox. */
import { DIALECTS, type SqlKind } from '../../dialect.js';
import { jsonTable, type Type } from './routine.js';
import { NEVER, PRIORITY, type QueueNames, type QueueState } from './state.js';
import { LENGTHS } from './tables.js';

/** The number of messages that one operation moves out of the outbox. */
const BATCH = 100;
/** After a transactional push, consumers on PostgreSQL poll for one to two times this long. */
const ACTIVE_US = 300_000_000;
const POLL_US = 250_000;
const ACTIVITY_NOTE = "CONCAT(p_queue, ' t')";

/** The fields of each row in the parameter of {@link outboxInsert}. */
const FIELDS: Readonly<Record<string, Type>> = {
  queue: LENGTHS.queue,
  direction: 'number',
  id: LENGTHS.id,
  line: LENGTHS.line,
  turn: LENGTHS.turn,
  priority: 'number',
  delay: 'number',
  ttl: 'number',
  once: LENGTHS.line,
  once_ttl: 'number',
  data: 'long',
};

export const OUTBOX_VARIABLES: Readonly<Record<string, Type>> = {
  o_id: LENGTHS.id,
  o_pushed: 'number',
  o_delay: 'number',
  o_once: LENGTHS.line,
  o_once_ttl: 'number',
  o_from: 'number',
  o_to: 'number',
  o_count: 'number',
  // the push time of the first message that is left for the next operation
  o_pending: 'number',
};

/**
 * The statement that runs in the user's transaction; its parameter is a JSON array of rows. It only inserts new rows and takes
 * no lock on existing ones, so it cannot block, deadlock or cause a serialization failure.
 */
export function outboxInsert(kind: SqlKind, { outbox, queues }: QueueNames): string {
  const columns = Object.keys(FIELDS);
  const insert = `INSERT INTO ${outbox} (pushed, ${columns.join(', ')}) SELECT ${DIALECTS[kind].nowUs} + t.n`;
  if (kind === 'mysql')
    return `${insert}, ${columns.map((column) => `t.${column}`).join(', ')}
      FROM ${jsonTable('CONVERT(FROM_BASE64(?) USING utf8mb4)', FIELDS)} AS t`;
  const values = Object.values(FIELDS).map(
    (type, nth) => `(t.e->>${nth})${type === 'number' ? '::bigint' : ''}`,
  );
  // The notification is sent on commit. Under SERIALIZABLE, reading the waiting consumers could abort the transaction.
  return `WITH added AS (
      ${insert}, ${values.join(', ')} FROM jsonb_array_elements($1::text::jsonb) WITH ORDINALITY AS t(e, n) RETURNING queue, id
    )
    SELECT pg_notify(split_part(w.ear, '|', 2), substring(w.ear FROM '^[^|]*[|][^|]*[|](.*)') || '#' || (SELECT min(id) FROM added))::text
      FROM (SELECT max(e) AS ear FROM ${queues} AS q, unnest(string_to_array(q.ears, ' ')) AS e
             WHERE current_setting('transaction_isolation') <> 'serializable' AND q.name = (SELECT min(queue) FROM added)) AS w
     WHERE w.ear IS NOT NULL`;
}

/** The parts of routines that move committed messages from the outbox into their queue. */
export class Outbox {
  constructor(private readonly state: QueueState) {}

  /** Sets `o_id` if a message has been committed. */
  peek(): string {
    const { sql, names } = this.state;
    return `SELECT o.id INTO o_id FROM ${names.outbox} AS o${sql.forceIndex('arrivals')} WHERE o.queue = p_queue ORDER BY o.pushed LIMIT 1;`;
  }

  /**
   * Requires the lock on the queue's row. Its reads do not lock, so they skip open transactions. After the first row it stops
   * at the start time of this operation: a later message may have a predecessor that committed behind the scan.
   */
  admit(): string {
    const { state } = this;
    const { sql, names } = state;
    const once = "CONCAT(p_queue, ' ', o_once)";
    return `SET o_pending = ${NEVER};
    SET o_count = 0;
    SET o_from = 0;
    SET o_to = ${NEVER};
    WHILE o_from IS NOT NULL DO
      SET o_id = NULL;
      SELECT o.id, o.pushed, o.delay, o.once, o.once_ttl, o.line, o.priority * ${PRIORITY} + o.direction * (o.pushed + o.delay)
        INTO o_id, o_pushed, o_delay, o_once, o_once_ttl, v_line, v_place FROM ${names.outbox} AS o${sql.forceIndex('arrivals')}
       WHERE o.queue = p_queue AND o.pushed >= o_from AND o.pushed <= o_to ORDER BY o.pushed LIMIT 1;
      SET o_from = NULL;
      IF o_id IS NOT NULL AND o_count = ${BATCH} THEN
        SET o_pending = o_pushed;
      ELSEIF o_id IS NOT NULL THEN
        SET o_from = o_pushed;
        SET o_to = v_now;
        SET o_count = o_count + 1;
        SET v_front = NULL;
        IF o_once <> '' THEN
          SELECT n.mark INTO v_front FROM ${names.notes} AS n WHERE n.name = ${once} AND n.until > o_pushed;
          IF v_front IS NULL THEN
            DELETE FROM ${names.notes} WHERE name = ${once};
            INSERT INTO ${names.notes} (name, mark, value, until) VALUES (${once}, o_pushed, o_id, o_pushed + o_once_ttl);
          END IF;
        END IF;
        -- it is a duplicate only if the two deduplication windows overlap
        IF v_front IS NULL OR v_front >= o_pushed + o_once_ttl THEN
          SET v_heads = 0;
          IF o_delay > 0 THEN
            SET v_to = 'l';
            SET v_spot = o_pushed + o_delay;
            SET v_soon = LEAST(v_soon, v_spot);
          ELSE
            SET v_spot = v_place;
            ${state.enqueue('o_id', { backdated: true })}
          END IF;
          INSERT INTO ${names.messages} (id, queue, shelf, spot, place, until, fence, deliveries, heads, line, turn, death, data)
          SELECT o.id, o.queue, v_to, v_spot, v_place, CASE WHEN o.ttl < 0 THEN ${NEVER} ELSE o.pushed + o.ttl END,
                 0, 0, v_heads, o.line, o.turn, '', o.data FROM ${names.outbox} AS o WHERE o.id = o_id;
          ${state.increment('v_to', 'v_spot')}
        END IF;
        DELETE FROM ${names.outbox} WHERE id = o_id;
      END IF;
    END WHILE;
    ${this.recordActivity()}`;
  }

  /** A transaction notifies a consumer that it saw waiting, which may have stopped by the commit. Polling covers that gap. */
  poll(): string {
    if (this.state.sql.kind !== 'postgres') return '';
    return `IF p_ear <> '' AND v_wanted > 0 THEN
      IF ${this.isActiveAt('v_now')} THEN SET v_due = LEAST(v_due, v_now + ${POLL_US}); END IF;
    END IF;`;
  }

  private recordActivity(): string {
    const { sql, names } = this.state;
    if (sql.kind !== 'postgres') return '';
    return `IF o_count > 0 THEN
      IF NOT ${this.isActiveAt(`v_now + ${ACTIVE_US}`)} THEN
        DELETE FROM ${names.notes} WHERE name = ${ACTIVITY_NOTE};
        INSERT INTO ${names.notes} (name, mark, value, until) VALUES (${ACTIVITY_NOTE}, 0, '', v_now + ${2 * ACTIVE_US});
      END IF;
    END IF;`;
  }

  private isActiveAt(time: string): string {
    return `COALESCE((SELECT n.until FROM ${this.state.names.notes} AS n WHERE n.name = ${ACTIVITY_NOTE}), 0) > ${time}`;
  }
}
