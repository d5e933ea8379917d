/** Recognizes the transactions that one TypeORM method both begins and ends, such as that of `save()`. */
import { onSettled } from '../../../common/async/on-settled.js';
import { callerContext, contextStorage, copyOfContext } from '../../../core/boundaries/caller-context.js';
import type { Transaction } from '../../../core/boundaries/transaction.js';
import { PATCHES } from '../../../nest/patching/patches.js';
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
  readonly expressionMap?: { readonly useTransaction: boolean; readonly queryType: string };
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
    if (!mayBegin) {
      // `save()` and `remove()` select their rows first. Locking that read would write back the stale columns of cascaded
      // entities, and take gap locks.
      const isWrite = this.expressionMap?.queryType !== 'select';
      return isWrite ? runWrite(() => original.apply(this, args)) : original.apply(this, args);
    }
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
