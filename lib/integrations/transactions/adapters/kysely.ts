/** Tracks Kysely. Its classes keep everything in private fields, and are reachable only through their instances. */
import { onSettled } from '../../../common/async/on-settled.js';
import { beginTransaction } from '../../../core/boundaries/transaction-tracking.js';
import { PATCHES } from '../../../nest/patching/patches.js';
import { exportedClass } from '../loaded-modules.js';
import { findConnection, isBegin } from '../drivers.js';
import type { Dialect } from '../sql/dialects.js';
import { runSqlTransaction, SqlTransaction, type Database } from '../sql/sql-transaction.js';
import { classOf } from '../../../common/reflection.js';
import {
  hasRealMethods,
  trackingOf,
  type Method,
  type TransactionLibrary,
  type Work,
} from '../transaction-library.js';
import { trackTransactionObject } from './kysely-controlled.js';

interface Kysely {
  getExecutor(): Executor;
}

interface Executor {
  /** The same for the instances that `withPlugin` and `withSchema` derive. */
  readonly adapter: { readonly supportsReturning: boolean; readonly supportsTransactionalDdl: boolean };
  provideConnection<T>(consumer: (connection: Connection) => Promise<T>): Promise<T>;
}

type Send = (
  query: { readonly sql: string; readonly parameters: readonly unknown[] },
  ...rest: unknown[]
) => unknown;
type Connection = Record<'executeQuery' | 'streamQuery', Send>;
type Provide = (this: Executor, consumer: (connection: Connection) => unknown, ...rest: unknown[]) => unknown;
type Execute = (this: object, work?: Work<Kysely>, ...rest: unknown[]) => Promise<unknown>;

interface ConnectionState {
  transaction?: SqlTransaction;
  /** Null if it cannot be found. */
  driverConnection?: object | null;
}

/** By transaction builder. */
const databases = new WeakMap<object, Database>();
const connections = new WeakMap<Connection, ConnectionState>();

export const kysely: TransactionLibrary = {
  name: 'Kysely',
  signature: { method: 'selectFrom' },
  hasManualForm: true,
  track({ prototype }) {
    if (!hasRealMethods(prototype, 'transaction', 'selectFrom', 'withoutPlugins')) return undefined;
    if (!hasRealMethods(prototype, 'getExecutor')) return 'unsupported';
    // Manual transactions came with 0.28.
    PATCHES.kysely.wrap(prototype, 'startTransaction', trackBuilder);
    return trackingOf(PATCHES.kysely.wrap(prototype, 'transaction', trackBuilder));
  },
  files: /\/dist\/(?:cjs\/)?kysely\.js$|\/kysely[^/]*\/dist\/index\.js$/,
  trackExports: (exports) =>
    kysely.track({ prototype: exportedClass(exports, 'Kysely'), instance: undefined }),
};

function trackBuilder(original: Method<Kysely, object>): Method<Kysely, object> {
  return function (...args) {
    const builder = original.apply(this, args);
    const executor = this.getExecutor();
    databases.set(builder, { connection: executor.adapter, dialect: dialectOf(executor) });
    PATCHES.kysely.wrap(classOf(executor), 'provideConnection', trackConnections);
    PATCHES.kysely.wrap(classOf(builder), 'execute', trackBegin);
    PATCHES.kysely.wrap(classOf(builder), 'setAccessMode', trackSetting(false));
    PATCHES.kysely.wrap(classOf(builder), 'setIsolationLevel', trackSetting(true));
    return builder;
  };
}

/** Names of classes do not survive minifiers. */
function dialectOf({ adapter: { supportsReturning, supportsTransactionalDdl } }: Executor): Dialect {
  if (supportsReturning !== supportsTransactionalDdl) return 'other';
  return supportsReturning ? 'postgres' : 'mysql';
}

/** Each setting returns a new builder. */
function trackSetting(isIsolation: boolean): (original: Method<object, object>) => Method<object, object> {
  return (original) =>
    function (...args) {
      const builder = original.apply(this, args);
      const database = databases.get(this);
      if (database) databases.set(builder, isIsolation ? { ...database, isolation: args[0] } : database);
      return builder;
    };
}

function trackBegin(original: Execute): Execute {
  return async function (work, ...rest) {
    const database = databases.get(this);
    if (!database) return original.call(this, work, ...rest);
    if (typeof work === 'function')
      return runSqlTransaction(database, (transaction, run) => {
        const callback: Work<Kysely> = (trx) => bind(trx, transaction).then(() => run(trx, () => work(trx)));
        return original.call(this, callback, ...rest);
      });

    const transaction = new SqlTransaction(beginTransaction({ connection: database.connection }), database);
    const trx = (await onSettled(
      () => original.call(this, work, ...rest),
      (failure) => failure && transaction.end(failure),
    )) as Kysely;
    await bind(trx, transaction);
    transaction.tracked.client = trx;
    return trx;
  };
}

function bind(trx: Kysely, transaction: SqlTransaction): Promise<void> {
  trackTransactionObject(trx, transaction);
  return trx.getExecutor().provideConnection(async (connection) => {
    const state = stateOf(connection);
    state.transaction = transaction;
    transaction.endWith(state.driverConnection);
    transaction.queryWith(async (sql) => {
      const query = { sql, parameters: [], query: { kind: 'RawNode', sqlFragments: [sql], parameters: [] } };
      return ((await connection.executeQuery(query)) as { readonly rows: unknown[] }).rows;
    });
  });
}

/** Sees each connection before its first BEGIN. */
function trackConnections(original: Provide): Provide {
  return function (consumer, ...rest) {
    const consume = (connection: Connection): unknown => {
      stateOf(connection);
      return consumer(connection);
    };
    return original.call(this, consume, ...rest);
  };
}

function stateOf(connection: Connection): ConnectionState {
  const known = connections.get(connection);
  if (known) return known;
  const state: ConnectionState = {};
  connections.set(connection, state);
  // Wrapped on the instance, as Kysely's own logging does.
  for (const name of ['executeQuery', 'streamQuery'] as const) {
    if (typeof connection[name] !== 'function') continue;
    PATCHES.kysely.override<Send>(connection, name, (original) => (query, ...rest) => {
      const send = (): unknown => original.call(connection, query, ...rest);
      if (state.transaction?.tracked.isOpen)
        return name === 'streamQuery'
          ? state.transaction.observeRows(query.sql, send() as AsyncIterable<unknown>)
          : state.transaction.observe(query.sql, send);
      if (state.driverConnection !== undefined || !isBegin(query.sql)) return send();
      const { result, connection: found } = findConnection(send);
      state.driverConnection = found ?? null;
      return result;
    });
  }
  return state;
}
