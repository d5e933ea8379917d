import type { SqlLink } from '../../../spi/server-link.js';
import { provideTables, type SignalTables } from '../../../sql/schema/signal-tables.js';

/** What stands in a text in the place of a value. */
export type At = (value: string) => string;
/** Writes the text of a statement. */
export type Write = (at: At) => string;

/** A statement may have 65,535 values. */
const MOST_ROWS = 5_000;
/** So many visits and signals, and what nobody needs any more is looked for. */
const SWEPT_EVERY = 500;
/** An ear gets letters for so long after its lease: by then every step has ended that could have prolonged it. */
export const GRACE_MS = 10_000;

/** The tables, and what databases say differently. */
export class Mailroom {
  readonly isPostgres: boolean;
  /** The server's time in ms. */
  readonly now: string;
  private steps = 0;

  private constructor(
    private readonly link: SqlLink,
    readonly tables: SignalTables,
  ) {
    this.isPostgres = link.kind === 'postgres';
    this.now = this.isPostgres
      ? 'floor(extract(epoch FROM clock_timestamp()) * 1000)::bigint'
      : "(TIMESTAMPDIFF(MICROSECOND, '1970-01-01', UTC_TIMESTAMP(6)) DIV 1000)";
  }

  static async open(link: SqlLink): Promise<Mailroom> {
    const room = new Mailroom(link, await provideTables(link));
    await room.sweep();
    return room;
  }

  ask(what: string, write: Write): Promise<readonly string[]> {
    const values: string[] = [];
    const text = write((value) => {
      values.push(value);
      return this.isPostgres ? `$${values.length}::text` : '?';
    });
    return this.link.ask({ what, text, values });
  }

  /** @returns whether there was something to change */
  async change(what: string, write: Write): Promise<boolean> {
    const changed = await this.ask(what, (at) => `${write(at)}${this.isPostgres ? " RETURNING ''" : ''}`);
    return this.isPostgres ? changed.length > 0 : changed[0] !== '0';
  }

  /** Adds rows, and leaves those alone that are there. */
  async add(what: string, write: Write): Promise<void> {
    const [into, unless] = this.isPostgres ? ['INTO', ' ON CONFLICT DO NOTHING'] : ['IGNORE INTO', ''];
    await this.ask(what, (at) => `INSERT ${into} ${write(at)}${unless}`);
  }

  /** Everything of these ears. A sender who writes to one of them holds its row, so that is waited for. */
  async forget(what: string, ears: readonly string[]): Promise<void> {
    const { tables } = this;
    await this.ask(what, (at) =>
      this.isPostgres
        ? `WITH dead AS (SELECT ear FROM unnest(string_to_array(${at(ears.join(' '))}, ' ')) AS ear),
            waited AS (DELETE FROM ${tables.waits} WHERE ear IN (SELECT ear FROM dead)),
            got AS (DELETE FROM ${tables.mail} WHERE box IN (SELECT ear FROM dead))
          DELETE FROM ${tables.ears} WHERE ear IN (SELECT ear FROM dead)`
        : `DELETE ears, waits, mail FROM ${tables.ears} AS ears LEFT JOIN ${tables.waits} AS waits ON waits.ear = ears.ear
            LEFT JOIN ${tables.mail} AS mail ON mail.box = ears.ear WHERE ears.ear IN ${listOf(ears, at)}`,
    );
    // a statement of PostgreSQL does not see what was written while it waited
    if (this.isPostgres)
      await this.ask(what, (at) => `DELETE FROM ${tables.mail} WHERE box IN ${listOf(ears, at)}`);
  }

  /** Notes that a step was made. */
  count(): void {
    if (++this.steps % SWEPT_EVERY === 0) void this.sweep();
  }

  /** Never rejects: the next one will do. */
  private async sweep(): Promise<void> {
    const { tables, now } = this;
    const what = 'delete expired signals';
    try {
      const dead = `SELECT ear FROM ${tables.ears} WHERE expires < ${now} - ${2 * GRACE_MS} LIMIT 1000`;
      const ears = await this.ask(what, () => dead);
      if (ears.length > 0) await this.forget(what, ears);
      // MySQL would lock all rows that a DELETE looks at, and everybody would wait for them
      const over = `SELECT CONCAT(box, ' ', id) FROM ${tables.mail} WHERE expires < ${now} LIMIT 1000`;
      const mail = (await this.ask(what, () => over)).map((row) => row.split(' ') as [string, string]);
      if (mail.length === 0) return;
      await this.ask(what, (at) => {
        const keys = mail.map(([box, id]) => `(${at(box)}, ${at(id)})`).join(', ');
        return `DELETE FROM ${tables.mail} WHERE (box, id) IN (${keys}) AND expires < ${now}`;
      });
    } catch {
      // there is time
    }
  }
}

/** A list in parentheses. */
export function listOf(values: readonly string[], at: At): string {
  return `(${values.map((value) => at(value)).join(', ')})`;
}

/** In parts that a statement can take. */
export function* slicesOf<T>(all: readonly T[]): Iterable<readonly T[]> {
  for (let from = 0; from < all.length; from += MOST_ROWS) yield all.slice(from, from + MOST_ROWS);
}
