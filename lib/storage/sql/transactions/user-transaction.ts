/** Runs the statements of an outbox in a user-supplied database transaction. */
import { LockConfigurationError } from '../../../common/errors/errors.js';
import { connectionOf } from './transaction-clients.js';

/** Rejects with the driver's error. */
export type Executor = (sql: string, values: string[]) => Promise<void>;

/**
 * Returns a function that runs a statement in the user's transaction. Errors never show the object, which holds credentials.
 *
 * @param call as in "the push"
 * @throws LockConfigurationError if the object is unknown, or is known to run statements outside a transaction
 */
export function executorOf(transaction: unknown, call: string): Executor {
  const connection = connectionOf(transaction);
  if (!connection)
    throw new LockConfigurationError(
      'transaction has no query method and belongs to no supported library. Pass the transaction object of your driver or ORM, or an adapter such as { query: (sql, values) => tx.run(sql, values) }.',
    );
  if (connection.autocommits)
    throw new LockConfigurationError(
      `transaction is a pool or has no open transaction, so a rollback would not undo ${call}. Pass the connection, EntityManager or transaction object on which the transaction was started.`,
    );
  return async (sql, values) => {
    const result = connection.query(sql, values) as PromiseLike<unknown> | undefined;
    if (typeof result?.then !== 'function')
      throw new LockConfigurationError(
        `transaction.query did not return a promise, so the outcome of ${call} is unknown. Return the promise of the statement from the adapter.`,
      );
    await result;
  };
}
