/** Adapts a user-supplied database transaction for transactional pushes. */
import { LockConfigurationError } from '../../../common/errors.js';
import type { QueueTransaction } from '../../queue-store.js';

/** The members by which the objects of pg, mysql2 and TypeORM are recognized. */
interface Candidate extends Partial<QueueTransaction> {
  /** A mysql2 connection with the callback API. */
  promise?(): QueueTransaction;
  /** A pg pool. */
  readonly totalCount?: unknown;
  /** A mysql2 pool. */
  readonly getConnection?: unknown;
  /** A TypeORM `DataSource` or `EntityManager`. */
  readonly getRepository?: unknown;
  readonly queryRunner?: Candidate;
  /** A TypeORM `QueryRunner`. */
  readonly isTransactionActive?: boolean;
}

/**
 * Returns a function that runs a statement in the user's transaction. Errors never show the object, which holds credentials.
 *
 * @throws LockConfigurationError if the object is known to run statements outside a transaction
 */
export function executorOf(transaction: unknown): (sql: string, values: string[]) => Promise<void> {
  const given = (transaction ?? {}) as Candidate;
  if (typeof given.query !== 'function')
    throw new LockConfigurationError(
      'transaction has no query method. Pass a pg client, a mysql2 connection, a TypeORM EntityManager, or an adapter such as { query: (sql, values) => tx.$executeRawUnsafe(sql, ...values) }.',
    );
  if (autocommits(given))
    throw new LockConfigurationError(
      'transaction is a pool or has no open transaction, so a rollback would not undo the push. Pass the connection or EntityManager on which the transaction was started.',
    );
  const connection = typeof given.promise === 'function' ? given.promise() : (given as QueueTransaction);
  return async (sql, values) => {
    const result = connection.query(sql, values) as PromiseLike<unknown> | undefined;
    if (typeof result?.then !== 'function')
      throw new LockConfigurationError(
        'transaction.query did not return a promise, so the outcome of the push is unknown. Return the promise of the statement from the adapter.',
      );
    await result;
  };
}

function autocommits(given: Candidate): boolean {
  if (typeof given.totalCount === 'number' || typeof given.getConnection === 'function') return true;
  if (typeof given.getRepository === 'function') return given.queryRunner?.isTransactionActive !== true;
  return given.isTransactionActive === false;
}
