/** Recognizes the transactions that one TypeORM method both begins and ends, such as that of `save()`. */
import { isPromise } from 'node:util/types';
import { privateSlot } from '../../../common/async/async-storage.js';
import { onSettled } from '../../../common/async/on-settled.js';
import { fieldOf, isObject } from '../../../common/reflection.js';
import { callerContext, contextStorage, copyOfContext } from '../../../core/boundaries/caller-context.js';
import type { Transaction } from '../../../core/boundaries/transaction.js';
import { PATCHES } from '../../../nest/patching/patches.js';
import type { SqlTransaction } from '../sql/sql-transaction.js';
import { runWrite } from '../sql/stale-read-guard.js';
import type { Method } from '../transaction-library.js';

/** The methods that call `startTransaction`, by class. All others, such as a repository's, go through these. */
const OPERATIONS = {
  DataSource: ['synchronize', 'dropDatabase', 'runMigrations', 'undoLastMigration'],
  MigrationExecutor: ['executePendingMigrations', 'undoLastMigration'],
  EntityManager: ['save', 'remove', 'softRemove', 'recover'],
  QueryRunner: ['clearDatabase'],
  SelectQueryBuilder: [
    'getRawMany',
    'getRawAndEntities',
    'getCount',
    'getExists',
    'getManyAndCount',
    'stream',
  ],
  InsertQueryBuilder: ['execute'],
  UpdateQueryBuilder: ['execute'],
  DeleteQueryBuilder: ['execute'],
  SoftDeleteQueryBuilder: ['execute'],
} as const;

/** By query runner. */
export const transactions = new WeakMap<object, SqlTransaction>();
/** The transaction in which a locking read has returned an entity. */
const lockedIn = new WeakMap<object, SqlTransaction>();
/** Set inside a `save()` or `remove()` of such entities. */
const savingLocked = privateSlot<SqlTransaction>('saving-locked');

export const CLASS_NAMES = Object.keys(OPERATIONS);

/** Prototypes, by the name of their class. */
export type TypeOrmClasses = { readonly [Name in keyof typeof OPERATIONS]?: object | undefined };

interface Runner {
  readonly isTransactionActive?: boolean;
}

/** An instance of one of those classes. */
interface Receiver extends Runner {
  readonly queryRunner?: Runner;
  /** Set on a query builder. */
  readonly expressionMap?: {
    readonly useTransaction: boolean;
    readonly queryType: string;
    readonly lockMode?: string;
  };
  setLock?(mode: 'pessimistic_write'): unknown;
}

/** One call of such a method. Its subscribers may begin transactions too, but on other runners. */
interface Operation {
  /** The runner that the method was given, or else the first one that it creates. */
  runner: object | undefined;
  transaction?: Transaction;
  isRunning: boolean;
}

export function trackOperations(classes: TypeOrmClasses): void {
  for (const [type, names] of Object.entries(OPERATIONS))
    for (const name of names)
      PATCHES.typeOrm.wrap(classes[type as keyof TypeOrmClasses], name, trackOperation);
}

/** Call for each new runner, in the async context that creates it. */
export function noteRunner(runner: object): void {
  const operation = currentOperation();
  if (operation) operation.runner ??= runner;
}

/** The running method that owns the transactions of the runner. Undefined if the application owns them. */
export function operationOn(runner: object): Operation | undefined {
  const operation = currentOperation();
  return operation?.isRunning && operation.runner === runner ? operation : undefined;
}

function currentOperation(): Operation | undefined {
  return callerContext()?.operation as Operation | undefined;
}

function trackOperation(original: Method<Receiver>): Method<Receiver> {
  return function (...args) {
    const runner = this.isTransactionActive === undefined ? this.queryRunner : this;
    const mayBegin = !runner?.isTransactionActive && this.expressionMap?.useTransaction !== false;
    if (!mayBegin)
      return runInOpen(this, runner && transactions.get(runner), args, () => original.apply(this, args));
    const operation: Operation = { runner, isRunning: true };
    return onSettled(
      () => contextStorage.run({ ...copyOfContext(), operation }, () => original.apply(this, args)),
      () => {
        operation.isRunning = false;
        // The COMMIT or ROLLBACK has normally ended it, so this only waits for the release of its locks.
        return operation.transaction?.end('unknown');
      },
    );
  };
}

/**
 * Runs a method that begins no transaction. `save()` selects the row of an entity, and writes the columns that differ. On
 * MySQL, that statement must see what the entity's own read saw: the current row after a locking read, else the snapshot.
 */
function runInOpen(
  receiver: Receiver,
  transaction: SqlTransaction | undefined,
  args: readonly unknown[],
  run: () => unknown,
): unknown {
  const { expressionMap } = receiver;
  if (!transaction?.staleReads) return run();
  if (expressionMap?.queryType !== 'select') {
    const isLocked = (entity: unknown): boolean => isObject(entity) && lockedIn.get(entity) === transaction;
    const hasLockedEntities = args.some((arg) => [arg].flat().every(isLocked));
    const isLate = transaction.tracked.locksAfterSnapshot?.keyAroundCaller !== undefined;
    return runWrite(hasLockedEntities && isLate ? () => savingLocked.run(transaction, run) : run);
  }
  if (savingLocked.getStore() === transaction && !expressionMap.lockMode)
    receiver.setLock?.('pessimistic_write');
  const result = run();
  if (!expressionMap.lockMode?.startsWith('pessimistic') || !isPromise(result)) return result;
  return result.then((rows) => {
    for (const entity of [fieldOf(rows, 'entities')].flat())
      if (isObject(entity)) lockedIn.set(entity, transaction);
    return rows;
  });
}
