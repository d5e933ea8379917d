/** Runs statements on the signal tables and sweeps their expired rows. */
import { DIALECTS, hasAffectedRows, type ByKind, type SqlDialect } from '../../../storage/sql/dialect.js';
import { notifierOf, type Notify } from '../../../storage/sql/notifications.js';
import { parameters, type Bind } from '../../../storage/sql/statements.js';
import type { SqlLink } from '../../../spi/server-link.js';
import { provideTables, type SignalTables } from '../../../storage/sql/schema/signal-tables.js';

type BuildStatement = (bind: Bind) => string;

/** A statement may have 65,535 values. */
const MAX_ROWS = 5_000;
/** The number of syncs and publications between sweeps. */
const SWEEP_INTERVAL = 500;
/** A subscriber still receives signals for this long after its lease, until any renewal in flight has ended. */
export const GRACE_MS = 10_000;

export class SignalSqlExecutor {
  readonly sql: SqlDialect;
  /** The server's time in ms. */
  readonly now: string;
  readonly notify: Notify;
  private operations = 0;

  private constructor(
    private readonly link: SqlLink,
    readonly tables: SignalTables,
  ) {
    this.sql = DIALECTS[link.kind];
    this.now = this.sql.nowMs;
    this.notify = notifierOf(link);
  }

  static async open(link: SqlLink): Promise<SignalSqlExecutor> {
    const db = new SignalSqlExecutor(link, await provideTables(link));
    await db.sweep();
    return db;
  }

  query(what: string, build: BuildStatement): Promise<readonly string[]> {
    const { values, bind } = parameters(this.sql, 'text');
    return this.link.ask({ what, text: build(bind), values });
  }

  /** @returns whether a row was affected */
  async change(what: string, build: BuildStatement): Promise<boolean> {
    return hasAffectedRows(await this.query(what, (bind) => this.sql.withAffectedRows(build(bind))));
  }

  async insertIgnore(what: string, build: BuildStatement): Promise<void> {
    await this.query(what, (bind) => this.sql.insertIgnore(build(bind)));
  }

  /** Also deletes their subscriptions and inboxes. Waits for publishers that have locked their rows. */
  async removeSubscribers(what: string, subscribers: readonly string[]): Promise<void> {
    const { tables } = this;
    const statements: ByKind<readonly BuildStatement[]> = {
      postgres: [
        (
          bind,
        ) => `WITH dead AS (SELECT ear FROM unnest(string_to_array(${bind(subscribers.join(' '))}, ' ')) AS ear),
            waited AS (DELETE FROM ${tables.waits} WHERE ear IN (SELECT ear FROM dead)),
            got AS (DELETE FROM ${tables.mail} WHERE box IN (SELECT ear FROM dead))
          DELETE FROM ${tables.ears} WHERE ear IN (SELECT ear FROM dead)`,
        // The first statement does not see rows that were written while it waited.
        (bind) => `DELETE FROM ${tables.mail} WHERE box IN ${listOf(subscribers, bind)}`,
      ],
      mysql: [
        (
          bind,
        ) => `DELETE ears, waits, mail FROM ${tables.ears} AS ears LEFT JOIN ${tables.waits} AS waits ON waits.ear = ears.ear
            LEFT JOIN ${tables.mail} AS mail ON mail.box = ears.ear WHERE ears.ear IN ${listOf(subscribers, bind)}`,
      ],
    };
    for (const statement of statements[this.sql.kind]) await this.query(what, statement);
  }

  recordOperation(): void {
    if (++this.operations % SWEEP_INTERVAL === 0) void this.sweep();
  }

  /** Never rejects. */
  private async sweep(): Promise<void> {
    const { tables, now } = this;
    const what = 'delete expired signals';
    try {
      const dead = `SELECT ear FROM ${tables.ears} WHERE expires < ${now} - ${2 * GRACE_MS} LIMIT 1000`;
      const subscribers = await this.query(what, () => dead);
      if (subscribers.length > 0) await this.removeSubscribers(what, subscribers);
      // MySQL locks every row that a DELETE examines, so the rows are selected first.
      const over = `SELECT CONCAT(box, ' ', id) FROM ${tables.mail} WHERE expires < ${now} LIMIT 1000`;
      const mail = (await this.query(what, () => over)).map((row) => row.split(' ') as [string, string]);
      if (mail.length === 0) return;
      await this.query(what, (bind) => {
        const keys = mail.map(([box, id]) => `(${bind(box)}, ${bind(id)})`).join(', ');
        return `DELETE FROM ${tables.mail} WHERE (box, id) IN (${keys}) AND expires < ${now}`;
      });
    } catch {
      // The next sweep finds the same rows.
    }
  }
}

/** A list in parentheses. */
export function listOf(values: readonly string[], bind: Bind): string {
  return `(${values.map((value) => bind(value)).join(', ')})`;
}

/** Splits rows into chunks that fit one statement. */
export function* slicesOf<T>(all: readonly T[]): Iterable<readonly T[]> {
  for (let from = 0; from < all.length; from += MAX_ROWS) yield all.slice(from, from + MAX_ROWS);
}
