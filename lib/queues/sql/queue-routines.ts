import { createHash } from 'node:crypto';
import { provide, provideTable } from '../../backends/sql/feature-table.js';
import { REFUSALS } from '../../backends/sql/sql-error.js';
import { BackendError } from '../../seam/backend-error.js';
import type { SqlLink } from '../../seam/server-link.js';
import type { QueueCounts } from '../queue-store.js';
import { queueDefinitions, queueNames, queueRoutines, queueSteps } from './definitions.js';
import { DIALECTS } from './routine.js';
import type { QueueNames } from './state.js';
import { MESSAGES, NOTES, QUEUES, SHELVES } from './tables.js';

export type Given = string | number;

/** So many calls are between two looks for notes that are over. */
const SWEPT_EVERY = 1_000;
const SWEPT = 500;
const PAGE = 500;
/** So long nobody can mean them any more. */
const OVER_US = 60_000_000;

/** The tables and routines of queues in one database. */
export class QueueRoutines {
  private readonly names: QueueNames;
  private readonly isPostgres: boolean;
  /** The beginning of each call, and by what name a connection of PostgreSQL prepares it. */
  private readonly texts = new Map<string, { readonly text: string; readonly name: string }>();
  private readonly steps: ReturnType<typeof queueSteps>;
  private calls = 0;

  constructor(private readonly link: SqlLink) {
    this.isPostgres = link.kind === 'postgres';
    this.names = queueNames(link);
    this.steps = queueSteps(link);
  }

  /**
   * Makes what is missing, where that is allowed.
   *
   * @throws BackendError that says what to do
   */
  async open(): Promise<void> {
    const { link } = this;
    try {
      for (const table of [QUEUES, MESSAGES, NOTES]) await provideTable(link, table);
      for (const { name, definition, trial } of queueRoutines(link)) {
        const what = `the routine ${name}`;
        const look = (): Promise<unknown> => link.ask({ what: `call ${what}`, text: trial, values: [] });
        await provide(link, { what, definition, look });
      }
    } catch (error) {
      if (!(error instanceof BackendError) || error.isFinal) throw error;
      const cause = error.cause instanceof BackendError ? error.cause : error;
      const { message, said } = cause;
      // without a word of the server, or while it starts
      if (said === undefined || message.includes(REFUSALS.starting))
        throw new BackendError(message, 'unknown', { cause });
      if (link.creates) throw error;
      const advice = `If a table or routine is missing, run this: ${this.script}`;
      throw new BackendError(`${message} ${advice}`, 'denied', { cause });
    }
    await this.sweep();
  }

  /** What a routine answers. */
  call(
    verb: 'push' | 'step',
    what: string,
    given: readonly Given[],
    rows: readonly (readonly Given[])[],
  ): Promise<readonly string[]> {
    if (++this.calls % SWEPT_EVERY === 0) void this.sweep();
    const document = JSON.stringify(rows);
    // without quotes and backslashes, which not every session of MySQL reads alike
    const last = this.isPostgres ? document : Buffer.from(document).toString('base64');
    return this.link.ask({ what, ...this.callOf(verb, given.length), values: [...given, last] });
  }

  async count(what: string, queue: string, dead: string): Promise<QueueCounts> {
    const inside = [...Object.values(SHELVES), 'behind'];
    const own = inside.map((count) => `q.${count}`);
    const text = `SELECT CONCAT(q.name, ' ', q.paused, ' ', ${own.join(", ' ', ")}) FROM ${this.names.queues} AS q WHERE q.name IN (${this.places(2)})`;
    const rows = await this.link.ask({ what, text, values: [queue, dead] });
    const countsOf = (name: string): readonly number[] => {
      const row = rows.map((found) => found.split(' ')).find(([found]) => found === name);
      return row ? row.slice(1).map(Number) : [];
    };
    const [paused = 0, high = 0, usual = 0, low = 0, delayed = 0, inFlight = 0, behind = 0] = countsOf(queue);
    const [, ...letters] = countsOf(dead);
    return {
      waiting: high + usual + low + behind,
      delayed,
      inFlight,
      dead: letters.reduce((sum, count) => sum + count, 0),
      paused: paused === 1,
    };
  }

  /** Names that begin like this, in pages. */
  async *namesOf(what: string, beginning: string): AsyncGenerator<readonly string[]> {
    // the sign behind the last one of the beginning
    const end = beginning.slice(0, -1) + String.fromCharCode(beginning.charCodeAt(beginning.length - 1) + 1);
    const [after, before] = this.isPostgres ? ['$1', '$2'] : ['?', '?'];
    const text = `SELECT name FROM ${this.names.queues} WHERE name > ${after} AND name < ${before} ORDER BY name LIMIT ${PAGE}`;
    for (let last = beginning, size = PAGE; size === PAGE;) {
      const names = await this.link.ask({ what, text, values: [last, end] });
      yield names;
      size = names.length;
      last = names.at(-1) ?? last;
    }
  }

  private callOf(verb: 'push' | 'step', count: number): { readonly text: string; readonly name: string } {
    const known = this.texts.get(verb);
    if (known) return known;
    const { name } = this.steps[verb];
    const text = this.isPostgres
      ? `SELECT ${name}(${this.places(count + 1)})`
      : `CALL ${name}(${this.places(count)}, CONVERT(FROM_BASE64(?) USING utf8mb4))`;
    // services with other tables may share the connections, and one name has one text there
    const call = { text, name: `interlock_queue_${createHash('sha1').update(text).digest('hex')}` };
    this.texts.set(verb, call);
    return call;
  }

  private places(count: number): string {
    return Array.from({ length: count }, (_, nth) => (this.isPostgres ? `$${nth + 1}` : '?')).join(', ');
  }

  /** For the command line client, which on MySQL has to be told where a procedure ends. */
  private get script(): string {
    const definitions = queueDefinitions(this.link);
    if (this.isPostgres) return `${definitions.join(';\n')};`;
    return `\nDELIMITER //\n${definitions.map((definition) => `${definition} //`).join('\n')}\nDELIMITER ;\n`;
  }

  /** Never rejects: the next one will do. */
  private async sweep(): Promise<void> {
    const { link, names } = this;
    const what = 'delete expired queue metadata';
    const isOver = `until < ${DIALECTS[link.kind].now} - ${OVER_US}`;
    // MySQL would lock all rows that a DELETE looks at, and everybody would wait for them
    const text = `SELECT name FROM ${names.notes} WHERE ${isOver} ORDER BY until LIMIT ${SWEPT}`;
    const found = await link.ask({ what, text, values: [] }).catch(() => []);
    if (found.length === 0) return;
    const deletion = `DELETE FROM ${names.notes} WHERE name IN (${this.places(found.length)}) AND ${isOver}`;
    await link.ask({ what, text: deletion, values: found }).catch(() => undefined);
  }
}
