/** The placeholders in the SQL files of queues. */
import { DIALECTS, type SqlKind } from '../../dialect.js';
import { BY_INDEX } from '../../postgres/planner-settings.js';
import { presence } from '../../postgres/presence.js';
import { expandPlaceholders, type SqlMacros } from '../placeholders.js';
import { NEVER, NO_LIMIT, PRIORITY, TIMED_OUT } from './tables.js';

const CONSTANTS: Readonly<Record<string, string>> = {
  never: NEVER,
  timed_out: TIMED_OUT,
  no_limit: String(NO_LIMIT),
  priority_step: PRIORITY,
  /** Added to a position, this exceeds all others of its priority. */
  any_time: String(BigInt(PRIORITY) / 10n),
  /** A narrower gap holds too few dead rows to be worth a statement. */
  min_gap: '100',
  max_gaps: '16',
  /** While the outbox has a backlog, a receive considers this many of its oldest and newest messages. */
  outbox_oldest: '20000',
  outbox_newest: '1000',
  ascii: 'CHARACTER SET ascii COLLATE ascii_bin',
  planner_settings: `${BY_INDEX} SET plan_cache_mode = force_generic_plan`,
};

/** Half the distance between priorities. */
const HALF_STEP = BigInt(PRIORITY) / 2n;

const MACROS: SqlMacros = {
  /** The time at which a message of a FIFO queue was enqueued: its place without the priority. */
  time_of: (place) => `MOD(${place} + 2 * ${PRIORITY}, ${PRIORITY})`,
  /** The shelf of deliverable messages for the priority of a place. */
  shelf_of: (place) =>
    `(CASE WHEN ${place} < -${HALF_STEP} THEN '1' WHEN ${place} < ${HALF_STEP} THEN '2' ELSE '3' END)`,
  /** The number of all messages in a queue. */
  length_of: (q) => `(${q}.high + ${q}.usual + ${q}.low + ${q}.later + ${q}.flying + ${q}.behind)`,
  /** A text that changes with every operation that can add a deliverable message to a queue. */
  state_of: (q) =>
    `CONCAT_WS(' ', ${['last', 'high', 'usual', 'low', 'later', 'flying', 'behind'].map((column) => `${q}.${column}`).join(', ')})`,
  /** The place of a message in the outbox. */
  place_of: (o) => `(${o}.priority * ${PRIORITY} + ${o}.direction * (${o}.pushed + ${o}.delay))`,
  /** Whether the delay of a message in the outbox has ended. */
  is_due: (o, now) => `(${o}.delay = 0 OR ${o}.pushed + ${o}.delay <= ${now})`,
  /** A lower bound for the next end of a delay or visibility timeout in a queue. */
  due_of: (q) =>
    `LEAST(CASE WHEN ${q}.later > 0 THEN ${q}.later_from ELSE ${NEVER} END, CASE WHEN ${q}.flying > 0 THEN ${q}.flying_from ELSE ${NEVER} END)`,
  /** The expiry of a sender's last request: at least a minute away, and rarely changed, because it is indexed. */
  request_expiry: (until, now) =>
    `CASE WHEN ${until} >= ${now} + 60000000 THEN ${until} ELSE ${now} + 600000000 END`,
  advisory_key: presence,
};

/**
 * `{{name}}` is a table, a routine, a constant above or `now`, the server's time in µs. `{{name(a, b)}}` is a macro.
 *
 * @param names the quoted names of the tables and routines
 */
export function expand(template: string, kind: SqlKind, names: Readonly<Record<string, string>>): string {
  return expandPlaceholders(template, { ...CONSTANTS, ...names, now: DIALECTS[kind].nowUs }, MACROS);
}
