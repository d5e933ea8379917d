import { runTransaction } from '../../../core/boundaries/transaction-tracking.js';
import type { Savepoint, Transaction } from '../../../core/boundaries/transaction.js';
import { onSettled, type Failure } from '../on-settled.js';
import { onConnectionEnd } from './connection-end.js';
import { isMysqlRollback, isRefusal, readsFromSnapshot, type Dialect } from './dialects.js';
import { parseStatement, type Statement } from './statements.js';

type Ending = Promise<unknown> | undefined;

export interface Database {
  /** Identifies the database, as in `TransactionSource`. */
  readonly connection: object;
  readonly dialect: Dialect;
  /** The isolation level in the library's options, if any. */
  readonly isolation?: unknown;
}

/**
 * Derives the state of a tracked transaction from its statements: its savepoints, whether it has a snapshot, and its
 * outcome. It ends the transaction as soon as the COMMIT or ROLLBACK returns, which is before any library's hooks.
 */
export class SqlTransaction {
  isolation: unknown;
  private readonly dialect: Dialect;
  private hasRead = false;
  /** PostgreSQL has refused a statement, so it will roll back instead of committing. */
  private isAborted = false;
  /** A schema change has made MySQL commit the earlier writes. */
  private isPartlyCommitted = false;
  private isCommitting = false;
  private readonly savepoints = new Map<string, Savepoint>();

  constructor(
    readonly tracked: Transaction,
    { dialect, isolation }: Database,
  ) {
    this.dialect = dialect;
    this.isolation = isolation;
    tracked.mayHaveStaleSnapshot = () => this.hasRead && readsFromSnapshot(dialect, this.isolation);
  }

  /**
   * Runs a statement of this transaction; call it in the async context of the statement's author. The result never
   * waits for locks to be released, because that may need the pooled connection that the library still occupies.
   */
  observe<R>(sql: unknown, send: () => R): R {
    if (!this.tracked.isOpen) return send();
    const statement = parseStatement(sql);
    if (statement.kind === 'commit') this.noteCommit();
    else if (statement.kind === 'setup') this.isolation = statement.isolation ?? this.isolation;
    else if (statement.kind === 'data' || statement.kind === 'schema') this.noteRead();
    return onSettled(send, (failure) => void this.apply(statement, failure));
  }

  noteRead(): void {
    this.hasRead = true;
    this.tracked.noteStatement();
  }

  noteFailure(failure: Failure): void {
    if (this.dialect === 'postgres') this.isAborted ||= isRefusal(failure.error);
    if (this.dialect === 'mysql' && isMysqlRollback(failure.error)) void this.end(failure);
  }

  /** From now on the transaction may have committed. For libraries that commit without an observed statement. */
  noteCommit(): void {
    this.isCommitting = true;
  }

  /** Runs a nested transaction whose statements for the savepoint may not be observed. */
  runSavepoint<R>(run: () => R): R {
    if (!this.tracked.isOpen) return run();
    const { isAborted } = this;
    const savepoint = this.tracked.savepoint();
    return onSettled(run, (failure) => {
      if (failure) this.isAborted = isAborted;
      return savepoint.end(failure ? 'rolled-back' : 'released');
    });
  }

  /** Ends the transaction with the driver's connection, after which nobody can commit it. */
  endWith(connection: unknown): void {
    if (!this.tracked.isOpen) return;
    const stop = onConnectionEnd(connection, () => void this.end({ error: undefined }));
    if (stop) this.tracked.onEnd(stop);
  }

  /**
   * Call when the library has finished with the transaction. Without a commit, it counts as rolled back.
   *
   * @returns the release of its locks, also if it has ended before
   */
  end(failure?: Failure): Ending {
    const isRolledBack = !this.isCommitting || this.isAborted || isRefusal(failure?.error);
    if (isRolledBack) return this.tracked.end(this.isPartlyCommitted ? 'unknown' : 'rolled-back');
    return this.tracked.end(failure ? 'unknown' : 'committed');
  }

  private apply(statement: Statement, failure: Failure | undefined): Ending {
    if (!this.tracked.isOpen) return undefined;
    if (statement.kind === 'commit' || statement.kind === 'rollback') return this.end(failure);
    if (failure) this.noteFailure(failure);
    else if (statement.kind === 'schema') this.isPartlyCommitted = this.dialect === 'mysql';
    if (failure || !('name' in statement)) return undefined;

    const { kind, name } = statement;
    const previous = this.savepoints.get(name);
    if (kind === 'release') {
      this.savepoints.delete(name);
      return previous?.end('released');
    }
    if (kind === 'rollback-to') this.isAborted = false;
    const ending = kind === 'rollback-to' ? previous?.end('rolled-back') : undefined;
    // A savepoint survives a rollback to it.
    this.savepoints.set(name, this.tracked.savepoint());
    return ending;
  }
}

/** Runs the application's callback inside the transaction. */
export type RunWork = (client: unknown, work: () => unknown) => unknown;

/** Tracks a library's callback form, which commits if the callback succeeds and settles afterwards. */
export function runSqlTransaction<R>(
  database: Database,
  open: (transaction: SqlTransaction, run: RunWork) => R,
): R {
  return runTransaction({ connection: database.connection }, (call) => {
    const transaction = new SqlTransaction(call.transaction, database);
    const run: RunWork = (client, work) =>
      onSettled(
        // After the end of its connection, the callback has no transaction to enter.
        () => (call.transaction.isOpen ? call.run(client, work) : work()),
        (failure) => (failure ? undefined : transaction.noteCommit()),
      );
    return onSettled(
      () => open(transaction, run),
      (failure) => transaction.end(failure),
    );
  });
}
