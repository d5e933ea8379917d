/** Follows Kysely's transaction objects and those derived from them, which after `startTransaction()` can commit. */
import { onSettled } from '../../../common/async/on-settled.js';
import { commitUnlessLost, rollBackOnce } from '../../../core/boundaries/commit-guard.js';
import { runCommit } from '../../../core/boundaries/pending-commit.js';
import { registerTransactionObject } from '../../../runtime/transaction-option.js';
import { PATCHES } from '../../../nest/patching/patches.js';
import type { SqlTransaction } from '../sql/sql-transaction.js';
import { classOf } from '../../../common/reflection.js';
import type { Method } from '../transaction-library.js';

/** Does nothing until it is executed. */
interface Command {
  execute: () => Promise<unknown>;
}

interface Controlled {
  rollback(): Command;
}

type Around = (
  execute: () => Promise<unknown>,
  transaction: SqlTransaction,
  trx: Controlled,
) => Promise<unknown>;

const DERIVING_METHODS = ['withPlugin', 'withoutPlugins', 'withSchema', 'withTables'] as const;
const DERIVING_COMMANDS = ['savepoint', 'rollbackToSavepoint', 'releaseSavepoint'] as const;

const transactions = new WeakMap<object, SqlTransaction>();
const classes = new WeakSet<object>();

export function trackTransactionObject(trx: object, transaction: SqlTransaction): void {
  transactions.set(trx, transaction);
  registerTransactionObject(trx, transaction.tracked);
  const prototype = classOf(trx);
  if (!prototype || classes.has(prototype)) return;
  classes.add(prototype);
  for (const name of DERIVING_METHODS) PATCHES.kysely.wrap(prototype, name, trackDerived);
  for (const name of DERIVING_COMMANDS) PATCHES.kysely.wrap(prototype, name, trackCommand(derive));
  PATCHES.kysely.wrap(prototype, 'commit', trackCommand(commit));
  PATCHES.kysely.wrap(prototype, 'rollback', trackCommand(rollBack));
}

function trackDerived(original: Method<object, object>): Method<object, object> {
  return function (...args) {
    const derived = original.apply(this, args);
    const transaction = transactions.get(this);
    if (transaction) trackTransactionObject(derived, transaction);
    return derived;
  };
}

function trackCommand(
  around: Around,
): (original: Method<Controlled, Command>) => Method<Controlled, Command> {
  return (original) =>
    function (...args) {
      const command = original.apply(this, args);
      const transaction = transactions.get(this);
      const execute = command.execute.bind(command);
      if (transaction) command.execute = () => around(execute, transaction, this);
      return command;
    };
}

const derive: Around = async (execute, transaction) => {
  const derived = (await execute()) as object;
  trackTransactionObject(derived, transaction);
  return derived;
};

const commit: Around = (execute, transaction, trx) => {
  const send = (): Promise<unknown> => {
    transaction.noteCommit();
    return end(() => runCommit(transaction.tracked, execute), transaction);
  };
  return commitUnlessLost(transaction.tracked, send, () => trx.rollback().execute());
};

const rollBack: Around = (execute, transaction) =>
  rollBackOnce(transaction.tracked, () => end(execute, transaction));

function end(execute: () => Promise<unknown>, transaction: SqlTransaction): Promise<unknown> {
  return onSettled(execute, (failure) => transaction.end(failure));
}
