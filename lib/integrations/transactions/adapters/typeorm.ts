/** Tracks TypeORM, and with it typeorm-transactional. Every transaction runs on a query runner. */
import { beginTransaction, runTransaction } from '../../../core/boundaries/transaction-tracking.js';
import { patchMethod } from '../../patch-method.js';
import { onSettled } from '../on-settled.js';
import { dialectOf } from '../sql/dialects.js';
import { SqlTransaction } from '../sql/sql-transaction.js';
import { classOf, fieldOf, isObject } from '../../../common/reflection.js';
import {
  hasRealMethods,
  trackingOf,
  type Method,
  type TransactionLibrary,
  type Work,
} from '../transaction-library.js';

interface DataSource {
  readonly options: { readonly type: string };
  readonly manager?: object;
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
}

const transactions = new WeakMap<object, SqlTransaction>();
const runnerClasses = new WeakSet<object>();

export const typeOrm: TransactionLibrary = {
  name: 'TypeORM',
  hasManualForm: true,
  track({ prototype, instance }) {
    // A mock has the same methods, but no driver that refers back to it.
    const driver = fieldOf(instance, 'driver');
    const isDataSource =
      hasRealMethods(prototype, 'createQueryRunner', 'createEntityManager', 'transaction') &&
      isObject(instance) &&
      (fieldOf(driver, 'dataSource') ?? fieldOf(driver, 'connection')) === instance;
    if (!isDataSource) return undefined;
    return trackingOf(
      patchMethod(prototype, 'createQueryRunner', trackRunners),
      patchMethod(classOf((instance as DataSource).manager), 'transaction', trackCallback),
    );
  },
};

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
    const prototype = classOf(runner);
    if (!prototype || runnerClasses.has(prototype)) return runner;
    runnerClasses.add(prototype);
    patchMethod(prototype, 'startTransaction', trackBegin);
    for (const name of ['query', 'stream']) patchMethod(prototype, name, trackStatement);
    for (const name of ['commitTransaction', 'rollbackTransaction']) patchMethod(prototype, name, trackEnd);
    patchMethod(prototype, 'release', trackRelease);
    patchMethod(classOf(runner.broadcaster), 'broadcast', trackHooks);
    return runner;
  };
}

function trackBegin(original: Method<QueryRunner>): Method<QueryRunner> {
  return function (...args) {
    const isSavepoint = this.isTransactionActive || transactions.get(this)?.tracked.isOpen === true;
    if (isSavepoint) return original.apply(this, args);
    const connection = this.dataSource ?? this.connection;
    const database = { connection, dialect: dialectOf(connection.options.type), isolation: args[0] };
    const transaction = new SqlTransaction(beginTransaction({ connection }), database);
    transaction.tracked.client = this.manager;
    transactions.set(this, transaction);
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
    return transaction ? transaction.observe(args[0], send) : send();
  };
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
    return original.apply(this, args);
  };
}

/** Resolves after the release of the locks. The callback form waits later, when the pool has its connection back. */
function trackEnd(original: Method<QueryRunner>): Method<QueryRunner> {
  return function (...args) {
    const transaction = transactions.get(this);
    if (!transaction?.tracked.isManual) return original.apply(this, args);
    return onSettled(
      () => original.apply(this, args),
      () =>
        this.isTransactionActive && transaction.tracked.isOpen
          ? undefined
          : transaction.tracked.end('unknown'),
    );
  };
}

/** A connection that returns to the pool with an open transaction may be committed by its next user. */
function trackRelease(original: Method<QueryRunner>): Method<QueryRunner> {
  return function (...args) {
    const transaction = transactions.get(this);
    if (!transaction?.tracked.isManual) return original.apply(this, args);
    // The SQLite drivers have a single runner, which stays usable.
    return onSettled(
      () => original.apply(this, args),
      () => (this.isReleased ? transaction.tracked.end('unknown') : undefined),
    );
  };
}
