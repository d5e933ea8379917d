import type { FeatureTable } from '../feature-table.js';
import type { SqlLink } from '../../../spi/server-link.js';

type Kind = SqlLink['kind'];

/** Of few characters, and compared byte by byte; long ones have no limit. */
const TEXT: Readonly<Record<Kind, (length: number) => string>> = {
  postgres: () => 'text COLLATE "C"',
  mysql: (length) => `VARCHAR(${length}) CHARACTER SET ascii COLLATE ascii_bin`,
};
const LONG: Readonly<Record<Kind, string>> = {
  postgres: 'text',
  mysql: 'MEDIUMTEXT CHARACTER SET ascii COLLATE ascii_bin',
};

/** As it stands in a table, a parameter or a variable. */
export function typeOf(kind: Kind, length: number | 'long'): string {
  return length === 'long' ? LONG[kind] : TEXT[kind](length);
}

/** Where the messages of a queue are, by the letter of `shelf`, and what counts them in the row of the queue. */
export const SHELVES = { 1: 'high', 2: 'usual', 3: 'low', l: 'later', f: 'flying' } as const;

/** The lengths of columns, for parameters and variables as well. */
export const LENGTHS = { queue: 200, id: 64, line: 32, turn: 2_000, note: 300, death: 2_000 } as const;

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
  keys: Readonly<Record<Kind, readonly string[]>>,
): FeatureTable {
  const listed = (kind: Kind): string =>
    [
      ...columns.map(
        ({ name, length }) => `${name} ${length === undefined ? 'BIGINT' : typeOf(kind, length)} NOT NULL`,
      ),
      ...keys[kind],
    ].join(', ');
  return { part, columns: { postgres: listed('postgres'), mysql: listed('mysql') } };
}

/**
 * Format 1. All times, places and fences are in µs since 1970, by the server's clock.
 *
 * `queue_v1` has a row for each queue, and one for its dead letters. Each step on a queue locks its row first, so that they come
 * one after another.
 *
 * - `last`: the last number that was given out, as a place or a fence
 * - `high`, `usual`, `low`: how many messages can be taken, by their priority; `later`: are delayed; `flying`: are in the hands
 *   of a consumer; `behind`: wait for another one of their key
 * - `…_from`: no message of that kind is before that. The server goes through all that has left since its oldest snapshot, and
 *   so it need not begin with the first
 * - `ears`: who waits, as `until|channel|message`, on PostgreSQL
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
 * - `shelf`: a letter of {@link SHELVES}, or `line` for one that is behind others of its key; `spot`: its place there, or when
 *   it is due
 * - `place`: among those that can be taken, the lowest first
 * - `until`: the end of its ttl, or `TIMED_OUT` if the previous attempt ended by visibility timeout
 * - `fence`, `deliveries`: of its last delivery
 * - `heads`: 1 when it is the one of its key whose turn it is
 * - `line`: `k` and a hash of its key, or ''; `turn`: the key itself
 * - `death`: of a dead letter: when, after how many deliveries, and why. In the source queue, it marks a message that waits
 *   for room among the dead letters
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
 * What is known of a queue for a time; behind `until` a row may be deleted. `name` is the queue, a blank, and
 *
 * - `s` and a sender: `mark` is the number of its last step, `value` what came of it
 * - `o` and a hash of a `dedupe.id`: `value` is the id of the message that was pushed with it, `mark` the time or 0
 * - `k` and a hash of a key of which there are messages: none of those that wait behind the first is before `mark`;
 *   `value` is the id of the first, unless a version 1 routine chose it
 * - `r`, for a dead-letter queue: `mark` is the retention
 * - `t`, on PostgreSQL: the queue had a transactional push recently
 */
export const NOTES = table(
  'queue_note_v1',
  [text('name', LENGTHS.note), number('mark'), text('value', 'long'), number('until')],
  { postgres: ['PRIMARY KEY (name)', 'UNIQUE (until, name)'], mysql: ['PRIMARY KEY (name)', 'KEY (until)'] },
);

/**
 * Messages pushed in a user's transaction. After the commit, the next operation on their queue moves them to {@link MESSAGES}.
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
