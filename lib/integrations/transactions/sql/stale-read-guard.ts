/**
 * Refuses a MySQL read under an exclusive lock that is newer than the transaction's snapshot. Such a read misses the
 * previous holder's commit, and MySQL, unlike PostgreSQL and MongoDB, then lets the transaction overwrite that commit.
 */
import { privateSlot } from '../../../common/async/async-storage.js';
import { LockError, quote } from '../../../common/errors/errors.js';
import { LocksAfterSnapshot } from '../../../core/boundaries/locks-after-snapshot.js';
import type { Transaction } from '../../../core/boundaries/transaction.js';
import { currentScope, type Scope } from '../../../core/context/context.js';
import { levelOf } from './dialects.js';
import { snapshotUseOf, type SnapshotUse } from './snapshot-use.js';

/** Runs a statement on the transaction's connection, and resolves with its rows. */
export type RowQuery = (sql: string) => PromiseLike<readonly unknown[]>;

/** Returns a row under `REPEATABLE READ`. MariaDB before 11.1 has only the second name, and MySQL 8 only the first. */
const ISOLATION_QUERY =
  "SHOW SESSION VARIABLES WHERE Variable_name IN ('transaction_isolation', 'tx_isolation') AND Value = 'REPEATABLE-READ'";

/** Set inside a library's write method, with the lock scope of its caller. */
const writing = privateSlot<{ readonly scope: Scope | undefined }>('writing');

/** Runs a library's write method, whose own reads are not refused: it looks up its rows, or reads back their columns. */
export function runWrite<R>(write: () => R): R {
  return writing.run({ scope: currentScope() }, write);
}

export class StaleReadGuard {
  /** Set by the adapter. Without it, a transaction that names no isolation level has the factory default. */
  query: RowQuery | undefined;
  private isRepeatableByDefault: boolean | undefined;
  /** The query for the session's isolation level, while it is in flight. */
  private lookup: Promise<void> | undefined;

  /** @param isolation returns the level that the transaction has named, if any */
  constructor(
    private readonly tracked: Transaction,
    private readonly isolation: () => unknown,
  ) {}

  /**
   * Call before each statement is sent, in its async context. The statement must wait for a returned Promise, and is
   * refused if that rejects.
   *
   * @param knownUse for a query whose text the library does not show
   */
  admit(sql: unknown, knownUse?: SnapshotUse): Promise<void> | undefined {
    if (sql === ISOLATION_QUERY || !this.tracked.isOpen || this.readsSnapshot === false) return undefined;
    const locks = this.tracked.locksAfterSnapshot;
    if (!locks) {
      if ((knownUse ?? snapshotUseOf(sql)) !== 'none') this.noteSnapshot();
      return undefined;
    }
    const key = isReadingBack() ? undefined : locks.keyAroundCaller;
    // Other statements also wait for the lookup, so that none overtakes the read that has caused it.
    if (key === undefined || (knownUse ?? snapshotUseOf(sql)) !== 'read')
      return this.lookup?.then(ignore, ignore);
    if (this.readsSnapshot || !this.query) return Promise.reject(staleRead(key));
    return (this.lookup ??= this.lookUpDefault(this.query)).then(() => {
      if (this.readsSnapshot) throw staleRead(key);
    });
  }

  /** A write under a later lock may depend on a read before or after the locked call, which cannot be refused. */
  get mayHaveSnapshot(): boolean {
    return this.tracked.locksAfterSnapshot !== undefined && this.readsSnapshot !== false;
  }

  noteSnapshot(): void {
    if (this.tracked.isOpen) this.tracked.locksAfterSnapshot ??= new LocksAfterSnapshot();
  }

  /** Undefined if only the server knows. At `SERIALIZABLE`, every read locks the current rows. */
  private get readsSnapshot(): boolean | undefined {
    const level = levelOf(this.isolation());
    return level === undefined ? this.isRepeatableByDefault : level === 'repeatableread';
  }

  private async lookUpDefault(query: RowQuery): Promise<void> {
    try {
      this.isRepeatableByDefault = (await query(ISOLATION_QUERY)).length > 0;
    } finally {
      this.lookup = undefined;
    }
  }
}

/** False in a locked call that a hook of the write makes. */
function isReadingBack(): boolean {
  const write = writing.getStore();
  return write !== undefined && write.scope === currentScope();
}

function ignore(): void {
  // The read that has caused the lookup reports its failure.
}

function staleRead(key: string): LockError {
  return new LockError(
    `A read under the lock ${quote(key)} was not sent, because its transaction took a REPEATABLE READ snapshot before the lock was acquired, and could miss the previous holder's commit. Acquire the lock before the transaction's first read, read with FOR UPDATE, or use READ COMMITTED. If the lock protects no data of this transaction, set holdUntil: 'return'.`,
    { key, code: 'LOCK_AFTER_SNAPSHOT' },
  );
}
