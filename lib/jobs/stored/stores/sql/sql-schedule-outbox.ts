import { randomBytes } from 'node:crypto';
import { Lazy } from '../../../../common/async/lazy.js';
import type { SqlLink } from '../../../../spi/server-link.js';
import { DIALECTS, type SqlDialect } from '../../../../storage/sql/dialect.js';
import { SCHEDULES, scheduleApplyRoutine } from '../../../../storage/sql/schema/schedules.js';
import { parameters, type Bind } from '../../../../storage/sql/statements.js';
import type { Executor } from '../../../../storage/sql/transactions/user-transaction.js';
import type { OutboxEntry, OutboxWrite, ScheduleOutbox } from '../../schedule-store.js';
import { byName } from '../row-order.js';
import { fromKey, KEY_END, toKey } from './ascii-key.js';
import { fieldsOf, indexScan, provideRoutine } from './schedule-sql.js';

/** The server's Unix time in µs. */
const TIME_DIGITS = 16;

/**
 * Keeps the outbox in the table of the jobs, so that a read can check it in the same statement without another table.
 * A read of the jobs never returns its rows: no job has their name, handler or state, and a due time of 0 is never
 * overdue.
 *
 * - `handler`: the prefix, a colon and `~~1`, where 1 is the format
 * - `name`: the same, followed by the time of the insert and a random suffix
 * - `content`: the escaped name of the job, a space, and the change as ASCII JSON
 */
export class SqlScheduleOutbox implements ScheduleOutbox {
  private readonly sql: SqlDialect;
  private readonly handler: string;
  private readonly applyCall = new Lazy(() => provideRoutine(this.link, scheduleApplyRoutine(this.link)));

  constructor(
    private readonly link: SqlLink,
    private readonly prefix: string,
  ) {
    this.sql = DIALECTS[link.kind];
    this.handler = `${toKey(prefix, '')}${KEY_END}1`;
  }

  /** An expression that is 1 if the outbox has a committed entry, and otherwise 0. */
  hasEntries(bind: Bind): string {
    return `COALESCE((SELECT 1 ${this.scan(bind)} LIMIT 1), 0)`;
  }

  async prepare(): Promise<void> {
    await this.applyCall.get();
  }

  /** It only inserts a new row, so it cannot block, deadlock or cause a serialization failure. */
  insert(execute: Executor, job: string, text: string): Promise<void> {
    const { values, bindJson: bind } = parameters(this.sql);
    const suffix = randomBytes(8).toString('hex');
    return execute(
      `INSERT INTO ${this.link.nameOf(SCHEDULES.part)} (name, prefix, handler, state, version, content, due)
VALUES (CONCAT(${bind(this.handler)}, ${this.sql.nowUs}, ${bind(suffix)}), ${bind(this.prefix)}, ${bind(this.handler)}, 'change', 'new', ${bind(`${toKey(this.prefix, job)} ${text}`)}, 0)`,
      values,
    );
  }

  async read(limit: number): Promise<readonly OutboxEntry[]> {
    const { values, bindJson } = parameters(this.sql);
    const text = `SELECT CONCAT(name, ' ', content) ${this.scan(bindJson)} LIMIT ${limit}`;
    const lines = await this.link.ask({ what: 'read the changes to stored jobs', text, values });
    return lines.map((line) => {
      const [id = '', key = ''] = line.split(' ', 2);
      const insertedUs = Number(id.slice(this.handler.length, this.handler.length + TIME_DIGITS));
      return {
        id,
        job: fromKey(key),
        insertedMs: Math.floor(insertedUs / 1_000),
        text: line.slice(id.length + key.length + 2),
      };
    });
  }

  async apply(writes: readonly OutboxWrite[]): Promise<readonly boolean[]> {
    const sorted = writes.toSorted(byName);
    const steps = sorted.flatMap((write) => [
      ...write.entries.map((id) => ['lock', id]),
      ['write', ...fieldsOf(this.prefix, write)],
      ...write.entries.map((id) => ['delete', id]),
    ]);
    const [digits = ''] = await this.link.ask({
      what: 'apply the changes to stored jobs',
      ...(await this.applyCall.get()),
      values: [this.prefix, steps.length, this.sql.encodeJson(JSON.stringify(steps))],
    });
    return writes.map((write) => digits[sorted.indexOf(write)] === '1');
  }

  private scan(bind: Bind): string {
    return indexScan(this.link, 'by_handler_due', bind(this.handler), () => 'due = 0');
  }
}
