/** Tracks Drizzle. A database passes its transactions and statements to a session, whose class depends on the driver. */
import { registerTransactionObject } from '../../../runtime/transaction-option.js';
import { PATCHES } from '../../../nest/patching/patches.js';
import { exportedClasses } from '../loaded-modules.js';
import { dialectOf } from '../sql/dialects.js';
import { runSqlTransaction, type SqlTransaction } from '../sql/sql-transaction.js';
import { classOf, fieldOf } from '../../../common/reflection.js';
import {
  hasRealMethods,
  trackingOf,
  type Method,
  type Tracking,
  type TransactionLibrary,
  type Work,
} from '../transaction-library.js';

interface Session {
  readonly dialect?: object;
  /** The driver's pool, or its connection in a transaction. pg and mysql2 emit the events on an inner object. */
  readonly client?: { readonly connection?: unknown };
}

interface Tx {
  readonly session: Session;
  /** mysql2 returns the rows and the fields, and the HTTP drivers an object. */
  execute(sql: string): PromiseLike<readonly [unknown[], unknown] | { readonly rows: unknown[] }>;
}

interface Config {
  readonly isolationLevel?: string;
  readonly withConsistentSnapshot?: boolean;
}

type Transact<This> = (this: This, work: Work<Tx>, config?: Config) => unknown;
type Prepare = (this: Session, query: { readonly sql: string }, ...rest: unknown[]) => object;

/** Drizzle's own names for its classes, which survive minifiers. */
const ENTITY_KIND = Symbol.for('drizzle:entityKind');

const transactions = new WeakMap<Session, SqlTransaction>();

export const drizzle: TransactionLibrary = {
  name: 'Drizzle',
  signature: { field: 'session' },
  track({ instance }) {
    const prototype = classOf(fieldOf(instance, 'session'));
    if (!isSessionClass(prototype)) return undefined;
    // A synchronous transaction ends before a lock can be acquired.
    return fieldOf(instance, 'resultKind') === 'sync' ? 'tracked' : trackSessionClass(prototype);
  },
  files: /\/drizzle-orm[^/]*\/.+\/session\.c?js$/,
  trackExports(exports) {
    const prototype = exportedClasses(exports, 'Session').find(isSessionClass);
    // For most SQLite drivers, only a client shows whether its transactions are synchronous.
    const mayBeSynchronous =
      kindOf(classOf(prototype)).includes('SQLite') && kindOf(prototype) !== 'LibSQLSession';
    return prototype && !mayBeSynchronous ? trackSessionClass(prototype) : undefined;
  },
};

function isSessionClass(prototype: object | undefined): prototype is object {
  return hasRealMethods(prototype, 'prepareQuery', 'transaction') && kindOf(prototype) !== '';
}

function trackSessionClass(prototype: object): Tracking {
  // The transaction is a lazy value, which runs in a context of its own.
  if (kindOf(prototype).includes('Effect')) return 'unsupported';
  return trackingOf(
    PATCHES.drizzle.wrap(prototype, 'prepareQuery', trackStatement),
    PATCHES.drizzle.wrap(prototype, 'transaction', trackCallback),
  );
}

function kindOf(entity: object | undefined): string {
  const kind: unknown = entity?.constructor && Reflect.get(entity.constructor, ENTITY_KIND);
  return typeof kind === 'string' ? kind : '';
}

function trackCallback(original: Transact<Session>): Transact<Session> {
  return function (work, config) {
    const dialect = dialectOf(kindOf(this.dialect));
    const database = { connection: this, dialect, isolation: config?.isolationLevel };
    return runSqlTransaction(database, (transaction, run) => {
      const callback: Work<Tx> = (tx) => {
        bind(tx, transaction);
        transaction.endWith(tx.session.client?.connection);
        transaction.queryWith(async (sql) => {
          const result = await tx.execute(sql);
          return 'rows' in result ? result.rows : result[0];
        });
        if (config?.withConsistentSnapshot) transaction.staleReads?.noteSnapshot();
        return run(tx, () => work(tx));
      };
      return original.call(this, callback, config);
    });
  };
}

function bind(tx: Tx, transaction: SqlTransaction): void {
  transactions.set(tx.session, transaction);
  registerTransactionObject(tx, transaction.tracked);
  PATCHES.drizzle.wrap(classOf(tx), 'transaction', trackSavepoint);
}

/** Some drivers create savepoints themselves, and give each a new session. */
function trackSavepoint(original: Transact<Tx>): Transact<Tx> {
  return function (work, config) {
    const transaction = transactions.get(this.session);
    if (!transaction) return original.call(this, work, config);
    const callback: Work<Tx> = (tx) => {
      bind(tx, transaction);
      return work(tx);
    };
    return transaction.runSavepoint(() => original.call(this, callback, config));
  };
}

function trackStatement(original: Prepare): Prepare {
  return function (query, ...rest) {
    const prepared = original.call(this, query, ...rest);
    const transaction = transactions.get(this);
    if (!transaction?.tracked.isOpen) return prepared;
    for (const name of ['execute', 'iterator']) {
      const send = Reflect.get(prepared, name) as Method | undefined;
      if (!send) continue;
      const value: Method = (...args) =>
        name === 'iterator'
          ? transaction.observeRows(query.sql, send.apply(prepared, args) as AsyncIterable<unknown>)
          : transaction.observe(query.sql, () => send.apply(prepared, args));
      Reflect.defineProperty(prepared, name, { value, configurable: true, writable: true });
    }
    return prepared;
  };
}
