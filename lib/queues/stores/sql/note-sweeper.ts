/** Deletes expired rows from the table of queue metadata ("notes"). */
import type { SqlLink } from '../../../spi/server-link.js';
import { ROUTINE_DIALECTS, placeholders } from '../../../sql/schema/queues/routine.js';

const BATCH = 500;
/** Expired notes stay this much longer, so that no operation in flight still uses them. */
const GRACE_US = 60_000_000;

/** Deletes expired notes, such as deduplication records, faster than this process creates them. */
export class NoteSweeper {
  /** The number of notes that may be deleted; one batch at startup. */
  private budget = BATCH;
  private isSweeping = false;
  private isClosed = false;

  constructor(
    private readonly link: SqlLink,
    private readonly table: string,
  ) {}

  /** Accounts for one operation and the deduplication records that it may create. */
  record(created: number): void {
    this.budget += 1 + 2 * created;
    if (this.budget >= BATCH) void this.sweep();
  }

  /** Never rejects: the next sweep finds the same rows, and the failing queue operations report an outage. */
  async sweep(): Promise<void> {
    if (this.isSweeping) return;
    this.isSweeping = true;
    while (this.budget >= BATCH && !this.isClosed) {
      this.budget -= BATCH;
      if ((await this.deleteBatch().catch(() => 0)) < BATCH) this.budget = 0;
    }
    this.isSweeping = false;
  }

  close(): void {
    this.isClosed = true;
  }

  private async deleteBatch(): Promise<number> {
    const { link, table } = this;
    const what = 'delete expired queue metadata';
    // As a subquery, the time is a constant that can bound the index scan.
    const isExpired = `until < (SELECT ${ROUTINE_DIALECTS[link.kind].now} - ${GRACE_US})`;
    // MySQL locks every row that a DELETE examines, so the rows are selected first.
    const text = `SELECT name FROM ${table} WHERE ${isExpired} ORDER BY until LIMIT ${BATCH}`;
    const found = await link.ask({ what, text, values: [] });
    if (found.length === 0) return 0;
    const deletion = `DELETE FROM ${table} WHERE name IN (${placeholders(link.kind, found.length).join(', ')}) AND ${isExpired}`;
    await link.ask({ what, text: deletion, values: found });
    return found.length;
  }
}
