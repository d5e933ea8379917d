import type { Clock } from '../../../common/time/clock.js';
import type { NotificationRouter } from '../notification-router.js';
import type { BackendContext, Claim, NodeHealth } from '../../../spi/lock-backend.js';
import type { SqlLink } from '../../../spi/server-link.js';
import type { WakeupSource } from '../polling/wakeup-source.js';
import type { ContendedRow, KeyBatchRequest, SqlRequest } from './sql-request.js';
import type { FastPath } from './fast-path.js';

/**
 * Applies the rows in order and in one transaction, without waiting for a locked row. They are sorted by key, and a key's
 * releases precede its claims.
 *
 * @returns per row the reply of `claim`, '1' for a release, 'l' if the row was locked, or '-' if the case is unusual and
 *   needs a request of its own. The last two had no effect. A reply that waits for its notifications is a promise, so
 *   that it delays no other; it never rejects.
 * @throws BackendError
 */
export type ContendedBatch = (
  rows: readonly ContendedRow[],
  lockDelayMs: number,
) => Promise<readonly (string | Promise<string>)[]>;

/** The database-specific half of an SQL backend: it owns the connections and executes requests. */
export interface SqlSession {
  /** The server's address, without credentials. */
  readonly address: string;
  readonly database: string | undefined;
  /** Whether `end()` has been called on the pool with which it was opened. */
  readonly isPoolEnded: boolean;
  readonly clock: Clock;
  readonly hints: NotificationRouter;
  /** This process's notification channel; '' if it has none. */
  readonly channel: string;
  /** The channel for waiters that accept a direct handoff. */
  readonly handoffChannel: string;
  /**
   * Executes a request atomically and returns the first column of its result.
   *
   * @throws BackendError
   */
  execute(request: SqlRequest): Promise<readonly string[]>;
  /**
   * Renews a lease that `renew` has skipped, once its open guarded transactions have ended. Absent where guards admit
   * renewals.
   *
   * @returns a digit as `renew` does, or '' if it cannot wait
   * @throws BackendError
   */
  renewGuarded?(claim: Claim, waitS: number): Promise<string>;
  /** Undefined while the database lacks the routine. */
  readonly contendedBatch: ContendedBatch | undefined;
  /** The maximum number of entries of {@link executeKeyBatch}; 1 while the database lacks the routine. */
  readonly keyBatchSize: number;
  /**
   * Applies the releases and then the claims in one transaction, and replies in that order, as a {@link ContendedBatch}
   * does. Unlike that, it waits for the key's row.
   */
  executeKeyBatch(request: KeyBatchRequest): ReturnType<ContendedBatch>;
  /** Absent if the connections do not allow it. */
  readonly fastPath: Pick<FastPath, 'isContended'> | undefined;
  /** A substitute for notifications on databases that have none. */
  readonly wakeups?: WakeupSource | undefined;
  /** The connection that other features use. */
  readonly link: SqlLink<'postgres'> | SqlLink<'mysql'>;
  /** Repeats the startup check. Missing tables and routines are created, or else are `SQL_TABLES_MISSING`. */
  checkSchema(create: boolean): Promise<void>;
  /** Never rejects. */
  health(limitMs: number): Promise<readonly NodeHealth[]>;
  /** Leaves a user-supplied pool open. */
  close(): Promise<void>;
}

/** Connects, and checks the database. Leaves nothing open when it fails. */
export type OpenSqlSession = (context: BackendContext) => Promise<SqlSession>;
