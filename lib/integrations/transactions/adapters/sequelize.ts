/** Tracks Sequelize. Every statement, from BEGIN to COMMIT, passes `query()` with its transaction. */
import type { AsyncSlot } from '../../../common/async/async-storage.js';
import { onSettled } from '../../../common/async/on-settled.js';
import { commitUnlessLost, rollBackOnce } from '../../../core/boundaries/commit-guard.js';
import { runCommit } from '../../../core/boundaries/pending-commit.js';
import { beginLibraryTransaction, beginTransaction } from '../../../core/boundaries/transaction-tracking.js';
import {
  callerStorage,
  emitterStorage,
  requestStorage,
  scopeStorage,
} from '../../../core/context/scope-storage.js';
import { targetOf } from '../../../nest/internals/instrumented-providers.js';
import { classOf, fieldOf, hasMethods } from '../../../common/reflection.js';
import { registerTransactionObject } from '../../../runtime/transaction-option.js';
import { PATCHES } from '../../../nest/patching/patches.js';
import { exportedClass } from '../loaded-modules.js';
import { dialectOf } from '../sql/dialects.js';
import { runSqlTransaction, SqlTransaction } from '../sql/sql-transaction.js';
import {
  hasRealMethods,
  trackingOf,
  type Method,
  type TransactionLibrary,
  type Work,
} from '../transaction-library.js';
import { callingFindOrCreate, trackModel, trackNewModels } from './sequelize-models.js';

interface Sequelize {
  /** The namespace of `Sequelize.useCLS()`. */
  readonly constructor: { readonly _cls?: { get(name: 'transaction'): Tx | undefined } };
  getDialect(): string;
  query(sql: string, options: object): PromiseLike<unknown[]>;
}

interface Tx {
  /** Set in a savepoint. */
  readonly parent?: Tx;
  readonly sequelize: Sequelize;
  readonly connection: unknown;
  readonly options: { readonly isolationLevel?: string };
  rollback(): unknown;
}

type Options = { readonly transaction?: Tx | null } | undefined;
type Query = (this: Sequelize, sql: unknown, options: Options) => unknown;

const transactions = new WeakMap<Tx, SqlTransaction>();
const endedByFindOrCreate = new WeakSet<SqlTransaction>();

export const sequelize: TransactionLibrary = {
  name: 'Sequelize',
  signature: { method: 'getQueryInterface' },
  hasManualForm: true,
  track({ prototype, instance }) {
    const methods = ['transaction', 'query', 'getDialect', 'getQueryInterface', 'authenticate'];
    if (!hasRealMethods(prototype, ...methods)) return undefined;
    const type = prototype.constructor;
    // In the previews of version 7, `transaction()` may join an open one.
    if (hasMethods(prototype, 'startUnmanagedTransaction')) return 'unsupported';
    trackModel(Reflect.get(type, 'Model'));
    Object.values(fieldOf(instance, 'models') ?? {}).forEach(trackModel);
    PATCHES.sequelize.wrap(prototype, 'runHooks', trackNewModels);
    return trackingOf(
      PATCHES.sequelize.wrap(prototype, 'query', trackStatement),
      PATCHES.sequelize.wrap(prototype, 'transaction', trackBegin),
    );
  },
  files: /\/sequelize[^/]*\/(?:lib\/sequelize|dist\/model\/model\/model)\.js$/,
  trackExports(exports) {
    trackModel(fieldOf(exports, 'Model'));
    return sequelize.track({ prototype: exportedClass(exports), instance: undefined });
  },
};

function trackBegin(original: Method<Sequelize, Promise<Tx>>): Method<Sequelize, Promise<Tx>> {
  return function (...args) {
    // The callback follows optional options.
    const index = args.findIndex((arg) => typeof arg === 'function');
    const isSavepoint = index !== 0 && Boolean((args[0] as Options)?.transaction);
    const work = args[index] as Work<Tx>;
    const withCallback = (callback: Work<Tx>): Promise<Tx> =>
      original.apply(this, args.with(index, callback));
    if (isSavepoint && index < 0) return original.apply(this, args).then(registerSavepoint);
    if (isSavepoint) return withCallback(inCallerContext((tx) => work(registerSavepoint(tx))));
    const database = { connection: targetOf(this), dialect: dialectOf(this.getDialect()) };
    if (index < 0) {
      const findOrCreate = callingFindOrCreate(args[0]);
      const begin = findOrCreate ? beginLibraryTransaction : beginTransaction;
      const transaction = new SqlTransaction(begin({ connection: database.connection }), database);
      if (findOrCreate) {
        findOrCreate.transaction = transaction;
        endedByFindOrCreate.add(transaction);
      }
      return beginManually(transaction, () => original.apply(this, args));
    }
    return runSqlTransaction(database, (transaction, run) =>
      withCallback(inCallerContext((tx) => run(bind(tx, transaction), () => work(tx)))),
    );
  };
}

/** The Bluebird promises of version 5 lose the async context. Other libraries' contexts stay as Sequelize sets them. */
function inCallerContext(work: Work<Tx>): Work<Tx> {
  const storages: AsyncSlot<unknown>[] = [scopeStorage, requestStorage, emitterStorage, callerStorage];
  return storages.reduce<Work<Tx>>((inner, storage) => {
    const store = storage.getStore();
    return (tx) => (storage.getStore() === store ? inner(tx) : storage.run(store, inner, tx));
  }, work);
}

function registerSavepoint(savepoint: Tx): Tx {
  let root = savepoint;
  while (root.parent) root = root.parent;
  const transaction = transactions.get(root);
  if (transaction) registerTransactionObject(savepoint, transaction.tracked);
  return savepoint;
}

function beginManually(transaction: SqlTransaction, begin: () => Promise<Tx>): Promise<Tx> {
  const begun = onSettled(begin, (failure) => failure && transaction.end(failure));
  return begun.then((tx) => {
    PATCHES.sequelize.wrap(classOf(tx), 'commit', trackCommit);
    PATCHES.sequelize.wrap(classOf(tx), 'rollback', trackRollback);
    if (transaction.tracked.isOpen) transaction.tracked.client = tx;
    return bind(tx, transaction);
  });
}

function bind(tx: Tx, transaction: SqlTransaction): Tx {
  transactions.set(tx, transaction);
  registerTransactionObject(tx, transaction.tracked);
  transaction.isolation = tx.options.isolationLevel ?? undefined;
  transaction.endWith(tx.connection);
  transaction.queryWith((sql) => tx.sequelize.query(sql, { transaction: tx, type: 'SELECT', raw: true }));
  return tx;
}

function trackCommit(original: Method<Tx>): Method<Tx> {
  const commit = awaitRelease(original);
  return function (...args) {
    const transaction = transactions.get(this);
    const send = (): unknown => commit.apply(this, args);
    if (!transaction) return send();
    return commitUnlessLost(
      transaction.tracked,
      endedByFindOrCreate.has(transaction) ? send : () => runCommit(transaction.tracked, send),
      () => this.rollback(),
    );
  };
}

function trackRollback(original: Method<Tx>): Method<Tx> {
  const rollBack = awaitRelease(original);
  return function (...args) {
    return rollBackOnce(transactions.get(this)?.tracked, () => rollBack.apply(this, args));
  };
}

function awaitRelease(original: Method<Tx>): Method<Tx> {
  return function (...args) {
    const transaction = transactions.get(this);
    if (transaction && endedByFindOrCreate.has(transaction)) return original.apply(this, args);
    return onSettled(
      () => original.apply(this, args),
      () => (transaction?.tracked.isOpen === false ? transaction.end() : undefined),
    );
  };
}

function trackStatement(original: Query): Query {
  return function (sql, options) {
    const send = (): unknown => original.call(this, sql, options);
    const given = options?.transaction;
    let tx = given === undefined ? this.constructor._cls?.get('transaction') : given;
    while (tx?.parent) tx = tx.parent;
    const transaction = tx && transactions.get(tx);
    return transaction ? transaction.observe(fieldOf(sql, 'query') ?? sql, send) : send();
  };
}
