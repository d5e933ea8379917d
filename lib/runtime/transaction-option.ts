/** Resolves the `transaction` option of a push, or of a change to a job. */
import { LockConfigurationError } from '../common/errors/errors.js';
import { callerContext } from '../core/boundaries/caller-context.js';
import { activeTransactions } from '../core/boundaries/transaction-tracking.js';
import type { Transaction } from '../core/boundaries/transaction.js';

/**
 * Returns the transaction that `transaction: true` stands for.
 *
 * @param call as in "the push"
 * @throws LockConfigurationError unless the caller is in exactly one tracked transaction
 */
export function surroundingTransaction(call: string): Transaction {
  const active = activeTransactions();
  const usable = active.filter(({ client }) => client);
  // Libraries begin manual transactions of their own, as TypeORM's save() does, so one with a callback goes first.
  const withCallback = usable.filter(({ isManual }) => !isManual);
  const [transaction, another] = [withCallback, usable].find(({ length }) => length > 0) ?? active;
  if (another)
    throw new LockConfigurationError(
      `transaction is true, but the caller is in transactions on several connections. Pass the object of the one that ${call} belongs to instead.`,
    );
  if (transaction) return transaction;
  throw noTransactionError(call);
}

/**
 * Returns the object on which the statements of a call run, or undefined if it joins no transaction.
 *
 * @throws LockConfigurationError as {@link surroundingTransaction} does, and if that accepts no more statements
 */
export function transactionClientOf(option: object | boolean | undefined, call: string): object | undefined {
  if (option !== true) return option === false ? undefined : option;
  const { client } = surroundingTransaction(call);
  if (client) return client;
  throw noTransactionError(call);
}

const byObject = new WeakMap<object, Transaction>();

/** Records a library's object for a transaction, such as the argument of a nested transaction's callback. */
export function registerTransactionObject(object: object, transaction: Transaction): void {
  byObject.set(object, transaction);
}

/** Returns the open, tracked transaction that an object of a driver or ORM belongs to. */
export function trackedTransactionOf(object: object): Transaction | undefined {
  const aliases = aliasesOf(object);
  const registered = aliases.map((alias) => byObject.get(alias)).find((one) => one?.isOpen);
  if (registered) return registered;
  const candidates = [...activeTransactions(), ...(callerContext()?.suspended ?? [])];
  return candidates.find(
    ({ isOpen, client }) => isOpen && client && aliasesOf(client).some((alias) => aliases.includes(alias)),
  );
}

interface OrmObject {
  readonly manager?: OrmObject;
  readonly queryRunner?: object;
  getEntityManager?(): OrmObject;
  getContext?(isValidated: boolean): object;
  getTransactionContext?(): object | undefined;
}

/** TypeORM and MikroORM have several objects for one transaction, such as its manager and its repositories. */
function aliasesOf(object: OrmObject): object[] {
  const manager = object.getEntityManager?.() ?? object.manager ?? object;
  return [
    object,
    manager,
    manager.queryRunner,
    manager.getContext?.(false),
    manager.getTransactionContext?.(),
  ].filter((alias) => alias !== undefined);
}

function noTransactionError(call: string): LockConfigurationError {
  return new LockConfigurationError(
    `transaction is true, but the caller is in no tracked transaction, so a rollback would not undo ${call}. Await ${call} inside @Transactional() or trackTransaction(), or pass the transaction object instead.`,
  );
}
