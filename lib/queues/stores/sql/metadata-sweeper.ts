/** Deletes expired rows from the table of queue metadata ("notes"), and unused queues. */
import { deleteBatch } from '../../../storage/sql/statements.js';
import { DIALECTS } from '../../../storage/sql/dialect.js';
import type { SqlLink } from '../../../spi/server-link.js';
import type { UnusedQueues } from './unused-queues.js';

const BATCH = 500;
/** Expired notes stay this much longer, so that no operation in flight still uses them. */
const GRACE_US = 60_000_000;

/** Deletes expired notes, such as deduplication records, faster than this process creates them. */
export class MetadataSweeper {
  /** The number of notes that may be deleted; one batch at startup. */
  private budget = BATCH;
  private isSweeping = false;
  private isClosed = false;

  constructor(
    private readonly link: SqlLink,
    private readonly table: string,
    private readonly unused: UnusedQueues,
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
      const { budget } = this;
      const isDone = (await this.deleteExpired().catch(() => 0)) < BATCH;
      // The operations that have run meanwhile keep their share.
      this.budget -= isDone ? budget : BATCH;
    }
    if (!this.isClosed) await this.unused.sweep().catch(() => undefined);
    this.isSweeping = false;
    // Operations may have added to the budget meanwhile.
    if (this.budget >= BATCH && !this.isClosed) void this.sweep();
  }

  close(): void {
    this.isClosed = true;
  }

  private deleteExpired(): Promise<number> {
    const { link, table } = this;
    const what = 'delete expired queue metadata';
    // As a subquery, the time is a constant that can bound the index scan.
    const isExpired = `until < (SELECT ${DIALECTS[link.kind].nowUs} - ${GRACE_US})`;
    return deleteBatch(link, { what, table, where: isExpired, limit: `ORDER BY until LIMIT ${BATCH}` });
  }
}
