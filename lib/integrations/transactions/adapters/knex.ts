/**
 * Tracks Knex, and the libraries on it. Both forms reach `client.transaction()` with a callback, and end when the
 * application or Knex calls `commit` or `rollback`, which may be long after that callback has returned.
 */
import { onSettled } from '../../../common/async/on-settled.js';
import { commitUnlessLost, rollBackOnce } from '../../../core/boundaries/commit-guard.js';
import { runCommit } from '../../../core/boundaries/pending-commit.js';
import { beginTransaction, TransactionCall } from '../../../core/boundaries/transaction-tracking.js';
import type { Transaction } from '../../../core/boundaries/transaction.js';
import { registerTransactionObject } from '../../../runtime/transaction-option.js';
import { nestLogSink } from '../../../nest/logging/log-sink.js';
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

interface Client {
  readonly dialect: string;
  /** The same for the clients that `withUserParams` derives. */
  readonly pool?: object;
  /** Set inside a transaction, where a further one is a savepoint. */
  readonly transacting?: boolean;
  /** On MySQL, the response has the rows and the fields. */
  query(connection: object, sql: string): Promise<{ readonly response: readonly [unknown[], unknown] }>;
}

/** The thenable that `transaction()` returns. It starts in a later microtask. */
interface KnexTransaction {
  _promise: Promise<unknown>;
  readonly trxClient: Client;
  begin: (connection: object) => unknown;
  commit: (...args: unknown[]) => unknown;
  rollback: (...args: unknown[]) => unknown;
}

type Transact = (this: Client, work: Work, ...rest: unknown[]) => KnexTransaction;
type Query = (this: Client, connection: object, query: unknown, ...rest: unknown[]) => unknown;

/** By the driver's connection. */
const transactions = new WeakMap<object, SqlTransaction>();
/** Each transaction and savepoint has a client of its own. */
const byClient = new WeakMap<Client, Transaction>();

export const knex: TransactionLibrary = {
  name: 'Knex',
  signature: { field: 'context' },
  hasManualForm: true,
  track: ({ instance }) => trackClientClass(classOf(fieldOf(fieldOf(instance, 'context'), 'client'))),
  files: /\/knex[^/]*\/lib\/(?:client|dialects\/[^/]+\/index)\.js$/,
  trackExports: (exports) => trackClientClass(exportedClass(exports)),
};

function trackClientClass(prototype: object | undefined): Tracking | undefined {
  if (!hasRealMethods(prototype, 'transaction', 'acquireConnection', 'queryCompiler')) return undefined;
  PATCHES.knex.wrap(prototype, 'initializePool', trackNewClients);
  return trackingOf(
    PATCHES.knex.wrap(prototype, 'query', trackStatement),
    PATCHES.knex.wrap(prototype, 'stream', trackStatement),
    PATCHES.knex.wrap(prototype, 'transaction', trackBegin),
  );
}

/** Knex loads the class of a dialect only when the application creates its first client. */
function trackNewClients(original: Method): Method {
  return function (...args) {
    trackClientClass(classOf(this));
    return original.apply(this, args);
  };
}

/** Makes the callback record its argument as an object of the transaction. */
function registering(work: Work, tracked: Transaction | undefined): Work {
  if (!tracked) return work;
  return (trx) => {
    registerTransactionObject(trx, tracked);
    byClient.set((trx as { client: Client }).client, tracked);
    return work(trx);
  };
}

function trackBegin(original: Transact): Transact {
  return function (work, ...rest) {
    if (this.transacting) return original.call(this, registering(work, byClient.get(this)), ...rest);
    const source = { connection: this.pool ?? this };
    const open = (tracked: Transaction, callback: Work): KnexTransaction => {
      const transaction = new SqlTransaction(tracked, { ...source, dialect: dialectOf(this.dialect) });
      // Only `executionPromise` rejects, which MikroORM awaits for its own transactions.
      transaction.hidesFailedCommit = tracked.isManual && tracked.adapter === source;
      try {
        return follow(original.call(this, registering(callback, tracked), ...rest), transaction);
      } catch (error) {
        void transaction.end({ error });
        throw error;
      }
    };
    if (isPromiseResolver(work)) {
      const tracked = beginTransaction(source);
      return open(tracked, (trx) => {
        if (tracked.isOpen) tracked.client = trx;
        return work(trx);
      });
    }
    return new TransactionCall(source).open((call) =>
      open(call.transaction, (trx) => {
        // Knex calls the callback even if BEGIN has failed.
        if (!call.transaction.isOpen) return work(trx);
        const result = call.run(trx, () => work(trx));
        // A callback that returns no promise goes on in the background, and commits by itself.
        if (call.transaction.isOpen) call.transaction.client = trx;
        return result;
      }),
    );
  };
}

/** Without a callback, Knex passes the `resolve` function of the Promise that it returns. */
function isPromiseResolver(work: Work): boolean {
  return work.name === '' && Function.prototype.toString.call(work).endsWith('{ [native code] }');
}

function follow(trx: KnexTransaction, transaction: SqlTransaction): KnexTransaction {
  const { _promise: promise, begin, commit, rollback } = trx;
  // Knex returns the connection to the pool without waiting for these two.
  const awaitRelease = (end: () => unknown): unknown =>
    onSettled(end, () => (transaction.tracked.isOpen ? undefined : transaction.end()));
  trx.begin = (connection) => {
    transactions.set(connection, transaction);
    transaction.endWith(connection);
    transaction.queryWith(async (sql) => (await trx.trxClient.query(connection, sql)).response[0]);
    return begin.call(trx, connection);
  };
  trx.commit = (connection, ...rest) => {
    const send = (): unknown => {
      transaction.noteCommit();
      return awaitRelease(() => runCommit(transaction.tracked, () => commit.call(trx, connection, ...rest)));
    };
    const result = commitUnlessLost(transaction.tracked, send, (refusal) => {
      // The rejection below is handled, so an application that awaits nothing would not learn of it.
      if (transaction.hidesFailedCommit) nestLogSink('LockModule').warn(refusal.message);
      return trx.rollback(connection, refusal);
    });
    // Knex's own commit never rejects, so its callers may await only `executionPromise`, which gets the error too.
    if (result instanceof Promise) result.catch(() => undefined);
    return result;
  };
  trx.rollback = (...args) =>
    rollBackOnce(transaction.tracked, () => awaitRelease(() => rollback.apply(trx, args)));
  // Replaced instead of observed, so that an unhandled rejection is still reported.
  Reflect.set(
    trx,
    '_promise',
    onSettled(
      () => promise,
      (failure) => transaction.end(failure),
    ),
  );
  return trx;
}

function trackStatement(original: Query): Query {
  return function (connection, query, ...rest) {
    const send = (): unknown => original.call(this, connection, query, ...rest);
    const transaction = transactions.get(connection);
    return transaction ? transaction.observe(fieldOf(query, 'sql') ?? query, send) : send();
  };
}
