import { Lazy } from '../../../../common/async/lazy.js';
import type { SqlLink } from '../../../../spi/server-link.js';
import { DIALECTS, type ByKind, type SqlDialect } from '../../../../storage/sql/dialect.js';
import { notificationTo, notifierOf, type Notify } from '../../../../storage/sql/notifications.js';
import { SCHEDULES, scheduleRoutine } from '../../../../storage/sql/schema/schedules.js';
import { parameters, type Bind } from '../../../../storage/sql/statements.js';
import { callInTime, requestExpired } from '../../../../storage/deadlines/deadline.js';
import type {
  DueRows,
  ScheduleChange,
  ScheduleFilter,
  ScheduleNotifications,
  SchedulePage,
  ScheduleRow,
  ScheduleRows,
  ScheduleStore,
} from '../../schedule-store.js';
import { byDueTime, byName } from '../row-order.js';
import { fromKey, KEY_END, toKey } from './ascii-key.js';
import { fieldsOf, indexScan, provideRoutine } from './schedule-sql.js';
import { SqlScheduleOutbox } from './sql-schedule-outbox.js';

const HEAD = `name, ' ', version, ' ', handler, ' ', state, ' ', COALESCE(due, -1), ' '`;
const ROW = `CONCAT(${HEAD}, content)`;
/** Constant within a statement, so that it can bound an index scan. */
const NOW_MS: ByKind<string> = {
  postgres: 'floor(extract(epoch FROM statement_timestamp()) * 1000)::bigint',
  mysql: DIALECTS.mysql.nowMs,
};

const NOTIFICATIONS: ByKind<(link: SqlLink) => ScheduleNotifications | undefined> = {
  postgres: (link) => new PostgresNotifications(link),
  mysql: () => undefined,
};

/** The parts of a statement. Each returns a single column. */
interface Query {
  /** Select {@link ROW}. */
  readonly rows: readonly string[];
  /** Selects `nextMs`. */
  readonly next?: string;
}

/**
 * Stores schedules in PostgreSQL or MySQL, and creates or verifies its schema on first use. Reads are not prepared: a
 * plan cached while the table was small could keep scanning it.
 */
export class SqlScheduleStore implements ScheduleStore {
  readonly notifications: ScheduleNotifications | undefined;
  readonly outbox: SqlScheduleOutbox;
  private readonly sql: SqlDialect;
  private readonly table: string;
  private readonly now: string;
  private readonly writeCall = new Lazy(() => provideRoutine(this.link, scheduleRoutine(this.link)));

  constructor(
    private readonly link: SqlLink,
    private readonly prefix: string,
  ) {
    this.sql = DIALECTS[link.kind];
    this.table = link.nameOf(SCHEDULES.part);
    this.now = NOW_MS[link.kind];
    this.notifications = NOTIFICATIONS[link.kind](link);
    this.outbox = new SqlScheduleOutbox(link, prefix);
  }

  read(names: readonly string[]): Promise<ScheduleRows> {
    return this.query('read stored jobs', (bind) => {
      const keys = ["''", ...names.map((name) => bind(this.keyOf(name)))].join(', ');
      return {
        rows: [`SELECT ${ROW} FROM ${this.table}${this.sql.forceIndex('PRIMARY')} WHERE name IN (${keys})`],
      };
    });
  }

  async write(changes: readonly ScheduleChange[], notAfterMs?: number): Promise<readonly boolean[]> {
    const sorted = changes.toSorted(byName);
    const document = sorted.map((change) => fieldsOf(this.prefix, change));
    const call = await this.writeCall.get();
    const [digits = ''] = await this.link.ask({
      what: 'write stored jobs',
      ...(notAfterMs === undefined ? call : { text: callInTime(this.sql, call.text, 2, '0', notAfterMs) }),
      values: [this.prefix, changes.length, this.sql.encodeJson(JSON.stringify(document))],
    });
    if (digits.length < changes.length) throw requestExpired();
    const applied = new Set(sorted.filter((_, index) => digits[index] === '1'));
    return changes.map((change) => applied.has(change));
  }

  async due(handler: string, limit: number, offset: number): Promise<DueRows> {
    const { now } = this;
    const result = await this.query('find due jobs', (bind) => {
      const scan = (where: string): string =>
        indexScan(this.link, 'by_handler_due', bind(this.keyOf(handler)), () => where);
      return {
        next: `SELECT due ${scan(`due > ${now}`)} LIMIT 1`,
        rows: [`SELECT ${ROW} ${scan(`due <= ${now}`)} LIMIT ${limit} OFFSET ${offset}`],
      };
    });
    return { ...result, rows: result.rows.toSorted(byDueTime) };
  }

  async overdue(exceptHandlers: readonly string[], ageMs: number, limit: number): Promise<ScheduleRows> {
    const {
      nextMs: _,
      rows,
      ...read
    } = await this.query('find overdue jobs', (bind) => {
      const scan = indexScan(this.link, 'by_due', bind(this.prefix), () => {
        const except = ["''", ...exceptHandlers.map((handler) => bind(this.keyOf(handler)))].join(', ');
        return `due > 0 AND due <= ${this.now} - ${Math.ceil(ageMs)} AND handler NOT IN (${except})`;
      });
      return { rows: [`SELECT ${ROW} ${scan} LIMIT ${limit}`] };
    });
    return { ...read, rows: rows.toSorted(byDueTime) };
  }

  /** Merges one index range per state, so a rare state or handler costs no more than a common one. */
  async list({ prefix, handler, states, after, limit, omitsText }: ScheduleFilter): Promise<SchedulePage> {
    const start = this.keyOf(prefix);
    const row = omitsText ? `CONCAT(${HEAD})` : ROW;
    const { rows, isOutdated } = await this.query('list stored jobs', (bind) => {
      const range = (): string =>
        `name >= ${bind(start)} AND name < ${bind(start + KEY_END)} AND name > ${bind(this.keyOf(after ?? ''))}`;
      const scan = (state: string): string =>
        handler === undefined
          ? indexScan(this.link, 'by_state', bind(state), range)
          : indexScan(
              this.link,
              'by_handler_state',
              bind(this.keyOf(handler)),
              () => `state = ${bind(state)} AND ${range()}`,
            );
      return { rows: [...new Set(states)].map((state) => `SELECT ${row} ${scan(state)} LIMIT ${limit + 1}`) };
    });
    const page = rows.toSorted(byName).slice(0, limit);
    return {
      rows: page,
      next: rows.length > limit ? page.at(-1)?.name : undefined,
      ...(isOutdated && { isOutdated }),
    };
  }

  /** @param build binds ASCII strings, those of `next` first */
  private async query(what: string, build: (bind: Bind) => Query): Promise<DueRows> {
    await this.writeCall.get();
    const { values, bindJson } = parameters(this.sql);
    const hasEntries = this.outbox.hasEntries(bindJson);
    const { next = 'NULL', rows } = build(bindJson);
    // Only this line starts with a space.
    const times = `SELECT CONCAT(' ', ${hasEntries}, ' ', ${this.now}, ' ', COALESCE((${next}), -1))`;
    const text = [times, ...rows].map((select) => `(${select})`).join(' UNION ALL ');
    const lines = await this.link.ask({ what, text, values });
    const [, isOutdated, nowMs, nextMs] = lines.find((line) => line.startsWith(' '))?.split(' ') ?? [];
    return {
      nowMs: Number(nowMs),
      nextMs: optionalMs(nextMs),
      rows: lines.filter((line) => !line.startsWith(' ')).map(parseRow),
      ...(isOutdated === '1' && { isOutdated: true }),
    };
  }

  private keyOf(text: string): string {
    return toKey(this.prefix, text);
  }
}

function parseRow(line: string): ScheduleRow {
  const fields = line.split(' ', 5);
  const [name = '', version = '', handler = '', state = '', due] = fields;
  const text = line.slice(fields.join(' ').length + 1);
  return { name: fromKey(name), version, handler: fromKey(handler), state, dueMs: optionalMs(due), text };
}

function optionalMs(field: string | undefined): number | undefined {
  return field === '-1' ? undefined : Number(field);
}

/** Wakes processes through the channel of their lock backend. An address is `channel|mark`. */
class PostgresNotifications implements ScheduleNotifications {
  private readonly send: Notify;

  constructor(private readonly link: SqlLink) {
    this.send = notifierOf(link);
  }

  listen(wake: () => void): { readonly address: string; close(): void } {
    const subscription = this.link.listen({ receive: () => wake(), missed: () => wake() });
    const { channel, mark } = subscription;
    return { address: channel && `${channel}|${mark}`, close: () => subscription.close() };
  }

  notify(addresses: readonly string[]): Promise<void> {
    return this.send(addresses.map((address) => notificationTo(address)));
  }
}
