/** Tracks Sequelize. Every statement, from BEGIN to COMMIT, passes `query()` with its transaction. */
import type { AsyncLocalStorage } from 'node:async_hooks';
import { beginTransaction } from '../../../core/boundaries/transaction-tracking.js';
import { callerStorage, requestStorage, scopeStorage } from '../../../core/context/scope-storage.js';
import { targetOf } from '../../../nest/internals/instrumented-providers.js';
import { classOf, hasMethods } from '../../../common/reflection.js';
import { patchMethod } from '../../patch-method.js';
import { onSettled } from '../on-settled.js';
import { dialectOf } from '../sql/dialects.js';
import { runSqlTransaction, SqlTransaction, type Database } from '../sql/sql-transaction.js';
import {
  hasRealMethods,
  trackingOf,
  type Method,
  type TransactionLibrary,
  type Work,
} from '../transaction-library.js';

interface Sequelize {
  /** The namespace of `Sequelize.useCLS()`. */
  readonly constructor: { readonly _cls?: { get(name: 'transaction'): Tx | undefined } };
  getDialect(): string;
}

interface Tx {
  /** Set in a savepoint. */
  readonly parent?: Tx;
  readonly connection: unknown;
  readonly options: { readonly isolationLevel?: string };
}

type Options = { readonly transaction?: Tx | null } | undefined;
type Query = (this: Sequelize, sql: unknown, options: Options) => unknown;

const transactions = new WeakMap<Tx, SqlTransaction>();

export const sequelize: TransactionLibrary = {
  name: 'Sequelize',
  hasManualForm: true,
  track({ prototype }) {
    const methods = ['transaction', 'query', 'getDialect', 'getQueryInterface', 'authenticate'];
    if (!hasRealMethods(prototype, ...methods)) return undefined;
    // In the previews of version 7, `transaction()` may join an open one.
    if (hasMethods(prototype, 'startUnmanagedTransaction')) return 'unsupported';
    return trackingOf(
      patchMethod(prototype, 'query', trackStatement),
      patchMethod(prototype, 'transaction', trackBegin),
    );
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
    if (isSavepoint) return index < 0 ? original.apply(this, args) : withCallback(inCallerContext(work));
    const database = { connection: targetOf(this), dialect: dialectOf(this.getDialect()) };
    if (index < 0) return beginManually(database, () => original.apply(this, args));
    return runSqlTransaction(database, (transaction, run) =>
      withCallback(inCallerContext((tx) => run(bind(tx, transaction), () => work(tx)))),
    );
  };
}

/** The Bluebird promises of version 5 lose the async context. Other libraries' contexts stay as Sequelize sets them. */
function inCallerContext(work: Work<Tx>): Work<Tx> {
  const storages: AsyncLocalStorage<unknown>[] = [scopeStorage, requestStorage, callerStorage];
  return storages.reduce<Work<Tx>>((inner, storage) => {
    const store = storage.getStore();
    return (tx) => (storage.getStore() === store ? inner(tx) : storage.run(store, inner, tx));
  }, work);
}

function beginManually(database: Database, begin: () => Promise<Tx>): Promise<Tx> {
  const transaction = new SqlTransaction(beginTransaction({ connection: database.connection }), database);
  const begun = onSettled(begin, (failure) => failure && transaction.end(failure));
  return begun.then((tx) => {
    for (const name of ['commit', 'rollback']) patchMethod(classOf(tx), name, awaitRelease);
    if (transaction.tracked.isOpen) transaction.tracked.client = tx;
    return bind(tx, transaction);
  });
}

function bind(tx: Tx, transaction: SqlTransaction): Tx {
  transactions.set(tx, transaction);
  transaction.isolation = tx.options.isolationLevel ?? undefined;
  transaction.endWith(tx.connection);
  return tx;
}

function awaitRelease(original: Method<Tx>): Method<Tx> {
  return function (...args) {
    const transaction = transactions.get(this);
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
    return transaction ? transaction.observe(sql, send) : send();
  };
}
