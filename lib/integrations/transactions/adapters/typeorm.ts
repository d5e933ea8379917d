/** Tracks TypeORM, and with it typeorm-transactional. Every transaction runs on a query runner. */
import { onSettled } from '../../../common/async/on-settled.js';
import { commitUnlessLost, rollBackOnce } from '../../../core/boundaries/commit-guard.js';
import { endCommit, runCommit } from '../../../core/boundaries/pending-commit.js';
import {
  beginLibraryTransaction,
  beginTransaction,
  runTransaction,
} from '../../../core/boundaries/transaction-tracking.js';
import { registerTransactionObject } from '../../../runtime/transaction-option.js';
import { PATCHES } from '../../../nest/patching/patches.js';
import { exportedClass } from '../loaded-modules.js';
import { dialectOf } from '../sql/dialects.js';
import { SqlTransaction } from '../sql/sql-transaction.js';
import { classOf, fieldOf } from '../../../common/reflection.js';
import {
  hasRealMethods,
  trackingOf,
  type Method,
  type Tracking,
  type TransactionLibrary,
  type Work,
} from '../transaction-library.js';
import {
  CLASS_NAMES,
  noteRunner,
  operationOn,
  trackOperations,
  type TypeOrmClasses,
} from './typeorm-operations.js';

interface DataSource {
  readonly options: { readonly type: string };
  readonly manager?: object;
  createQueryBuilder(): Record<'insert' | 'update' | 'delete' | 'softDelete', () => object>;
}

interface Member {
  /** Called `connection` before TypeORM 1. */
  readonly dataSource?: DataSource;
  readonly connection: DataSource;
}

interface EntityManager extends Member {
  readonly queryRunner?: QueryRunner;
}

interface QueryRunner extends Member {
  readonly manager: object;
  readonly broadcaster?: object;
  readonly databaseConnection?: object;
  readonly isTransactionActive: boolean;
  readonly isReleased: boolean;
  /** Above 1 in a savepoint. */
  readonly transactionDepth?: number;
  query(sql: string): Promise<unknown[]>;
  rollbackTransaction(): Promise<void>;
}

const SET_STATEMENT = /^\s*set (?:transaction isolation level ([a-z ]+))?/i;

const transactions = new WeakMap<object, SqlTransaction>();
/** By query runner, the level that `SET TRANSACTION` has given its next transaction on MySQL. */
const nextLevels = new WeakMap<object, string>();
/** The transactions that the application ends with calls of its own. */
const manualTransactions = new WeakSet<SqlTransaction>();
const runnerClasses = new WeakSet<object>();

export const typeOrm: TransactionLibrary = {
  name: 'TypeORM',
  signature: { method: 'createQueryRunner' },
  hasManualForm: true,
  track({ prototype, instance }) {
    if (!isDataSourceClass(prototype)) return undefined;
    // A mock has the same methods, but no driver that refers back to a data source.
    const driver = fieldOf(instance, 'driver');
    const source = (fieldOf(driver, 'dataSource') ?? fieldOf(driver, 'connection')) as DataSource | undefined;
    if (!source || fieldOf(source, 'driver') !== driver) return undefined;
    return trackClasses({
      DataSource: prototype,
      EntityManager: classOf(source.manager),
      ...builderClassesOf(source),
    });
  },
  files: /\/typeorm[^/]*\/(?:index|query-builder\/SoftDeleteQueryBuilder)\.js$/,
  trackExports(exports) {
    const classes: TypeOrmClasses = Object.fromEntries(
      CLASS_NAMES.map((name) => [name, exportedClass(exports, name)]),
    );
    if (isDataSourceClass(classes.DataSource)) return trackClasses(classes);
    // The index does not export the builder of soft deletes.
    trackOperations({ SoftDeleteQueryBuilder: classes.SoftDeleteQueryBuilder });
    return undefined;
  },
};

function isDataSourceClass(prototype: object | undefined): boolean {
  return hasRealMethods(prototype, 'createQueryRunner', 'createEntityManager', 'transaction');
}

function trackClasses(classes: TypeOrmClasses): Tracking {
  trackOperations(classes);
  return trackingOf(
    PATCHES.typeOrm.wrap(classes.DataSource, 'createQueryRunner', trackRunners),
    PATCHES.typeOrm.wrap(classes.EntityManager, 'transaction', trackCallback),
  );
}

function builderClassesOf(source: DataSource): TypeOrmClasses {
  if (source.options.type === 'mongodb' || !hasRealMethods(source, 'createQueryBuilder')) return {};
  const select = source.createQueryBuilder();
  return {
    SelectQueryBuilder: classOf(select),
    InsertQueryBuilder: classOf(select.insert()),
    UpdateQueryBuilder: classOf(select.update()),
    DeleteQueryBuilder: classOf(select.delete()),
    SoftDeleteQueryBuilder: classOf(select.softDelete()),
  };
}

function trackCallback(original: Method<EntityManager>): Method<EntityManager> {
  return function (...args) {
    // The callback follows an optional isolation level.
    const index = args.findIndex((arg) => typeof arg === 'function');
    const isSavepoint = this.queryRunner?.isTransactionActive === true;
    if (index < 0 || isSavepoint) return original.apply(this, args);
    const work = args[index] as Work;
    return runTransaction({ connection: this.dataSource ?? this.connection }, (call) => {
      const run: Work = (manager) => call.run(manager, () => work(manager));
      return original.apply(this, args.with(index, run));
    });
  };
}

/** Each driver has its own runner class, which is reachable only through an instance. */
function trackRunners(original: Method<DataSource, QueryRunner>): Method<DataSource, QueryRunner> {
  return function (...args) {
    const runner = original.apply(this, args);
    noteRunner(runner);
    const prototype = classOf(runner);
    if (!prototype || runnerClasses.has(prototype)) return runner;
    runnerClasses.add(prototype);
    trackOperations({ QueryRunner: prototype });
    PATCHES.typeOrm.wrap(prototype, 'startTransaction', trackBegin);
    for (const name of ['query', 'stream'] as const) PATCHES.typeOrm.wrap(prototype, name, trackStatement);
    PATCHES.typeOrm.wrap(prototype, 'commitTransaction', trackCommit);
    PATCHES.typeOrm.wrap(prototype, 'rollbackTransaction', trackRollback);
    PATCHES.typeOrm.wrap(prototype, 'release', trackRelease);
    PATCHES.typeOrm.wrap(classOf(runner.broadcaster), 'broadcast', trackHooks);
    return runner;
  };
}

function trackBegin(original: Method<QueryRunner>): Method<QueryRunner> {
  return function (...args) {
    const isSavepoint = this.isTransactionActive || transactions.get(this)?.tracked.isOpen === true;
    if (isSavepoint) return original.apply(this, args);
    const connection = this.dataSource ?? this.connection;
    const database = { connection, dialect: dialectOf(connection.options.type), isolation: args[0] };
    if (database.dialect === 'mysql') database.isolation ??= nextLevels.get(this);
    const operation = operationOn(this);
    const tracked = operation ? beginLibraryTransaction({ connection }) : beginTransaction({ connection });
    const transaction = new SqlTransaction(tracked, database);
    if (operation) operation.transaction = tracked;
    else if (tracked.isManual) manualTransactions.add(transaction);
    tracked.client = this.manager;
    registerTransactionObject(this, tracked);
    transactions.set(this, transaction);
    transaction.queryWith((sql) => this.query(sql));
    return onSettled(
      () => original.apply(this, args),
      (failure) => (failure ? transaction.end(failure) : transaction.endWith(this.databaseConnection)),
    );
  };
}

function trackStatement(original: Method<QueryRunner>): Method<QueryRunner> {
  return function (...args) {
    const send = (): unknown => original.apply(this, args);
    const transaction = transactions.get(this);
    noteNextLevel(this, args[0], transaction?.tracked.isOpen === true);
    return transaction ? transaction.observe(args[0], send) : send();
  };
}

/** A statement other than `SET` is part of a transaction, and so uses the level up. */
function noteNextLevel(runner: QueryRunner, sql: unknown, isInTransaction: boolean): void {
  const set = typeof sql === 'string' && !isInTransaction ? SET_STATEMENT.exec(sql) : null;
  if (!set) nextLevels.delete(runner);
  else if (set[1]) nextLevels.set(runner, set[1]);
}

/** Some drivers, such as SQL Server's, end a transaction without a statement. */
function trackHooks(original: Method<{ readonly queryRunner: QueryRunner }>): typeof original {
  return function (...args) {
    const transaction = transactions.get(this.queryRunner);
    if (transaction && !this.queryRunner.isTransactionActive) {
      if (args[0] === 'AfterTransactionCommit') transaction.noteCommit();
      if (args[0] === 'AfterTransactionCommit' || args[0] === 'AfterTransactionRollback')
        void transaction.end();
    }
    const hooks = original.apply(this, args);
    const isCommit = args[0] === 'BeforeTransactionCommit' && (this.queryRunner.transactionDepth ?? 0) <= 1;
    return transaction && isCommit ? guardCommit(this.queryRunner, transaction, hooks) : hooks;
  };
}

/** Checks the locks after the subscribers, which may take long or acquire locks. TypeORM commits if this resolves. */
async function guardCommit(runner: QueryRunner, { tracked }: SqlTransaction, hooks: unknown): Promise<void> {
  await hooks;
  await commitUnlessLost(
    tracked,
    () => undefined,
    () => runner.rollbackTransaction(),
  );
}

function trackRollback(original: Method<QueryRunner>): Method<QueryRunner> {
  const rollBack = trackEnd(original);
  return function (...args) {
    return rollBackOnce(transactions.get(this)?.tracked, () => rollBack.apply(this, args));
  };
}

/** TypeORM awaits its subscribers before it sends the COMMIT, so the statement comes too late to show the call. */
function trackCommit(original: Method<QueryRunner>): Method<QueryRunner> {
  const commit = trackEnd(original);
  return function (...args) {
    const transaction = transactions.get(this);
    if (!transaction || !manualTransactions.has(transaction)) return commit.apply(this, args);
    return runCommit(transaction.tracked, () => commit.apply(this, args));
  };
}

/** Resolves after the release of the locks. The other forms wait later, when the pool has its connection back. */
function trackEnd(original: Method<QueryRunner>): Method<QueryRunner> {
  return function (...args) {
    const transaction = transactions.get(this);
    if (!transaction || !manualTransactions.has(transaction)) return original.apply(this, args);
    return onSettled(
      () => original.apply(this, args),
      () =>
        this.isTransactionActive && transaction.tracked.isOpen
          ? endCommit(transaction.tracked)
          : transaction.tracked.end('unknown'),
    );
  };
}

/** A connection that returns to the pool with an open transaction may be committed by its next user. */
function trackRelease(original: Method<QueryRunner>): Method<QueryRunner> {
  return function (...args) {
    const transaction = transactions.get(this);
    if (!transaction || !manualTransactions.has(transaction)) return original.apply(this, args);
    // The SQLite drivers have a single runner, which stays usable.
    return onSettled(
      () => original.apply(this, args),
      () => (this.isReleased ? transaction.tracked.end('unknown') : undefined),
    );
  };
}
