/** Follows Kysely's transaction objects and those derived from them, which after `startTransaction()` can commit. */
import { onSettled } from '../../../common/async/on-settled.js';
import { runCommit } from '../../../core/boundaries/pending-commit.js';
import { registerTransactionObject } from '../../../runtime/transaction-option.js';
import { PATCHES } from '../../../nest/patching/patches.js';
import type { SqlTransaction } from '../sql/sql-transaction.js';
import { classOf } from '../../../common/reflection.js';
import type { Method } from '../transaction-library.js';

/** Does nothing until it is executed. */
interface Command {
  execute: () => Promise<object>;
}

type Around = (execute: () => Promise<object>, transaction: SqlTransaction) => Promise<object>;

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
  PATCHES.kysely.wrap(prototype, 'rollback', trackCommand(end));
}

function trackDerived(original: Method<object, object>): Method<object, object> {
  return function (...args) {
    const derived = original.apply(this, args);
    const transaction = transactions.get(this);
    if (transaction) trackTransactionObject(derived, transaction);
    return derived;
  };
}

function trackCommand(around: Around): (original: Method<object, Command>) => Method<object, Command> {
  return (original) =>
    function (...args) {
      const command = original.apply(this, args);
      const transaction = transactions.get(this);
      const execute = command.execute.bind(command);
      if (transaction) command.execute = () => around(execute, transaction);
      return command;
    };
}

const derive: Around = async (execute, transaction) => {
  const derived = await execute();
  trackTransactionObject(derived, transaction);
  return derived;
};

const commit: Around = (execute, transaction) => {
  transaction.noteCommit();
  return end(() => runCommit(transaction.tracked, execute), transaction);
};

const end: Around = (execute, transaction) => onSettled(execute, (failure) => transaction.end(failure));
