/** The tables of SQL queues and the meaning of their columns. */
import type { SqlKind } from '../../dialect.js';
import type { FeatureTable } from '../feature-table.js';

/** Short ASCII strings with binary collation. */
const TEXT: Readonly<Record<SqlKind, (length: number) => string>> = {
  postgres: () => 'text COLLATE "C"',
  mysql: (length) => `VARCHAR(${length}) CHARACTER SET ascii COLLATE ascii_bin`,
};
const LONG: Readonly<Record<SqlKind, string>> = {
  postgres: 'text',
  mysql: 'MEDIUMTEXT CHARACTER SET ascii COLLATE ascii_bin',
};

/** The string type of a column, parameter or variable. */
export function typeOf(kind: SqlKind, length: number | 'long'): string {
  return length === 'long' ? LONG[kind] : TEXT[kind](length);
}

/** Maps each message state (the `shelf` column) to its counter in the queue's row. */
const SHELVES = { 1: 'high', 2: 'usual', 3: 'low', l: 'later', f: 'flying' } as const;

/** Sentinels below and above all times and positions. */
export const FIRST = '-9000000000000000000';
export const NEVER = '9000000000000000000';
/** In `until` of a message: the previous attempt timed out. Version 1 routines read it as no expiry. */
export const TIMED_OUT = '9000000000000000001';
/** The distance between priorities, which exceeds any timestamp. */
export const PRIORITY = '1000000000000000000';

/** As an argument of a routine, it exceeds any message count or duration. */
export const NO_LIMIT = 1e15;

/** The lengths of columns. The MySQL routines repeat them. */
const LENGTHS = { queue: 200, id: 64, line: 32, turn: 2_000, note: 300, death: 2_000 } as const;

interface Column {
  readonly name: string;
  /** Undefined for a number. */
  readonly length?: number | 'long';
}

const number = (name: string): Column => ({ name });
const text = (name: string, length: number | 'long'): Column => ({ name, length });

function table(
  part: string,
  columns: readonly Column[],
  keys: Readonly<Record<SqlKind, readonly string[]>>,
): FeatureTable {
  const listed = (kind: SqlKind): string =>
    [
      ...columns.map(
        ({ name, length }) => `${name} ${length === undefined ? 'BIGINT' : typeOf(kind, length)} NOT NULL`,
      ),
      ...keys[kind],
    ].join(', ');
  return { part, columns: { postgres: listed('postgres'), mysql: listed('mysql') } };
}

/**
 * Format 1. Times, positions and fencing tokens are in Unix µs, by the server's clock.
 *
 * One row per queue and per dead-letter queue. Every change locks it first, which serializes them.
 *
 * - `last`: the last position or fencing token issued
 * - `high`, `usual`, `low`: the number of deliverable messages per priority
 * - `later`, `flying`, `behind`: the number delayed, in flight, and blocked by their key
 * - `…_from`: a lower bound for `spot`, which lets scans skip dead row versions
 * - `ears`: the waiting consumers on PostgreSQL, as `until|channel|message`
 */
export const QUEUES = table(
  'queue_v1',
  [
    text('name', LENGTHS.queue),
    number('last'),
    number('paused'),
    ...Object.values(SHELVES).flatMap((count) => [number(count), number(`${count}_from`)]),
    number('behind'),
    text('ears', 'long'),
  ],
  { postgres: ['PRIMARY KEY (name)'], mysql: ['PRIMARY KEY (name)'] },
);

/**
 * - `shelf`: a key of {@link SHELVES}, or the value of `line` while blocked by its key
 * - `spot`: the position on that shelf, or the due time
 * - `place`: the delivery order, lowest first
 * - `until`: the expiry, or `TIMED_OUT` if the previous attempt ended by visibility timeout
 * - `fence`, `deliveries`: the token and number of the last delivery
 * - `heads`: 1 for the first message of its key
 * - `line`: `k` and a hash of the key, or ''; `turn`: the key itself
 * - `death`: a dead letter's time, delivery count and cause. In the source queue, it marks a message that waits for
 *   room in the dead-letter queue
 */
export const MESSAGES = table(
  'queue_message_v1',
  [
    text('id', LENGTHS.id),
    text('queue', LENGTHS.queue),
    text('shelf', LENGTHS.line),
    ...['spot', 'place', 'until', 'fence', 'deliveries', 'heads'].map(number),
    text('line', LENGTHS.line),
    text('turn', LENGTHS.turn),
    text('death', LENGTHS.death),
    text('data', 'long'),
  ],
  {
    postgres: ['PRIMARY KEY (id)', 'UNIQUE (queue, shelf, spot, id)'],
    mysql: ['PRIMARY KEY (id)', 'KEY shelves (queue, shelf, spot)'],
  },
);

/**
 * Queue metadata, which may be deleted after `until`. `name` is the queue, a space, and one of:
 *
 * - `s` and a sender: `mark` is the number of its last request, `value` the result
 * - `o` and a hash of a `dedupe.id`: `value` is the original message's ID, `mark` the time or 0
 * - `k` and a hash of a key with messages: `mark` is a lower bound for the blocked ones; `value` is the head's ID,
 *   unless a version 1 routine chose it
 * - `g`: `value` lists ranges of `spot` without a deliverable message, and `mark` is a hash of the queue's row for
 *   which they hold; see `split_gaps.sql`
 * - `r`, for a dead-letter queue: `mark` is the retention
 * - `t`, on PostgreSQL: the queue had a transactional push recently, or one is yet to be committed
 */
export const NOTES = table(
  'queue_note_v1',
  [text('name', LENGTHS.note), number('mark'), text('value', 'long'), number('until')],
  { postgres: ['PRIMARY KEY (name)', 'UNIQUE (until, name)'], mysql: ['PRIMARY KEY (name)', 'KEY (until)'] },
);

/**
 * Messages pushed in a user's transaction. After the commit, the next operations on their queue move them to {@link MESSAGES}.
 *
 * - `pushed`: the time of the insert, from which `delay`, `ttl` (-1 for none) and `once_ttl` count
 * - `direction`: -1 in a LIFO queue, otherwise 1
 * - `once`: `o` and a hash of the `dedupe.id`, or ''
 */
export const OUTBOX = table(
  'queue_outbox_v1',
  [
    text('id', LENGTHS.id),
    text('queue', LENGTHS.queue),
    ...['pushed', 'direction', 'priority', 'delay', 'ttl', 'once_ttl'].map(number),
    text('once', LENGTHS.line),
    text('line', LENGTHS.line),
    text('turn', LENGTHS.turn),
    text('data', 'long'),
  ],
  {
    postgres: ['PRIMARY KEY (id)', 'UNIQUE (queue, pushed, id)'],
    mysql: ['PRIMARY KEY (id)', 'KEY arrivals (queue, pushed)'],
  },
);
