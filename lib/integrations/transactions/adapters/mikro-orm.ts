/**
 * Tracks MikroORM. It runs on Knex, Kysely or the MongoDB driver, whose adapter shares the transaction and reports the
 * details. This one makes the transaction known to the caller, because MikroORM reaches that library only later.
 */
import { onSettled } from '../../../common/async/on-settled.js';
import { commitUnlessLost, rollBackOnce } from '../../../core/boundaries/commit-guard.js';
import { endCommit, runCommit, watchForLateCommit } from '../../../core/boundaries/pending-commit.js';
import {
  beginThrough,
  beginTransaction,
  runTransaction,
} from '../../../core/boundaries/transaction-tracking.js';
import type { Transaction } from '../../../core/boundaries/transaction.js';
import { PATCHES } from '../../../nest/patching/patches.js';
import { exportedClasses } from '../loaded-modules.js';
import { runWrite } from '../sql/stale-read-guard.js';
import { classOf, fieldOf } from '../../../common/reflection.js';
import {
  hasRealMethods,
  trackingOf,
  type Method,
  type Tracking,
  type TransactionLibrary,
  type Work,
} from '../transaction-library.js';
import { knex } from './knex.js';
import { kysely } from './kysely.js';
import { mongodb } from './mongodb.js';

interface Connection {
  getKnex?(): unknown;
  getClient?(): unknown;
  rollback(context: object, ...rest: unknown[]): unknown;
}

/** `ctx` is the enclosing transaction of a savepoint. */
type Options = { readonly ctx?: unknown } | undefined;
type Transactional = (this: Connection, work: Work, options: Options) => unknown;
type Begin = (this: Connection, options: Options) => Promise<object>;
type End = (this: Connection, context: object, ...rest: unknown[]) => unknown;

interface Begun {
  readonly transaction: Transaction;
  readonly reportLateCommit: () => void;
}

/** By the transaction object of the library beneath. */
const transactions = new WeakMap<object, Begun>();
/** The connections whose library beneath is tracked. */
const followed = new WeakSet<Connection>();

export const mikroOrm: TransactionLibrary = {
  name: 'MikroORM',
  signature: { method: 'discoverEntity' },
  hasManualForm: true,
  track({ prototype, instance }) {
    if (!hasRealMethods(prototype, 'discoverEntity', 'isConnected', 'getMetadata')) return undefined;
    const manager = fieldOf(instance, 'em');
    if (!hasRealMethods(classOf(manager), 'getConnection', 'getUnitOfWork')) return undefined;
    for (const name of ['flush', 'upsert', 'upsertMany'] as const)
      PATCHES.mikroOrm.wrap(classOf(manager), name, trackWrite);
    return trackConnectionClass(classOf((manager as { getConnection(): unknown }).getConnection()));
  },
  files: /\/@mikro-orm\/(?!core\/)[^/]+\/\w+Connection\.js$/,
  trackExports: (exports) => trackConnectionClass(exportedClasses(exports, 'Connection')[0]),
};

function trackConnectionClass(prototype: object | undefined): Tracking {
  return trackingOf(
    PATCHES.mikroOrm.wrap(prototype, 'transactional', trackCallback),
    PATCHES.mikroOrm.wrap(prototype, 'begin', trackBegin),
    PATCHES.mikroOrm.wrap(prototype, 'commit', trackCommit),
    PATCHES.mikroOrm.wrap(prototype, 'rollback', trackRollback),
  );
}

function trackWrite(original: Method): Method {
  return function (...args) {
    return runWrite(() => original.apply(this, args));
  };
}

function trackCallback(original: Transactional): Transactional {
  return function (work, options) {
    if (options?.ctx) return original.call(this, work, options);
    return runTransaction({ connection: this }, (call) =>
      original.call(this, (context) => call.run(context, () => work(context)), options),
    );
  };
}

function trackBegin(original: Begin): Begin {
  return async function (options) {
    if (options?.ctx) return original.call(this, options);
    trackLibraryBeneath(this);
    const transaction = beginTransaction({ connection: this });
    try {
      const context = await beginThrough(transaction, () => original.call(this, options));
      transactions.set(context, { transaction, reportLateCommit: watchForLateCommit() });
      return context;
    } catch (error) {
      await transaction.end('rolled-back');
      throw error;
    }
  };
}

function trackLibraryBeneath(connection: Connection): void {
  if (followed.has(connection)) return;
  let instance: unknown;
  try {
    instance = connection.getKnex?.() ?? connection.getClient?.();
  } catch {
    // It has not connected yet. This transaction is tracked without the details, and the next one with them.
    return;
  }
  for (const library of [knex, kysely, mongodb])
    if (library.track({ instance, prototype: classOf(instance) })) followed.add(connection);
}

/**
 * `em.commit()` flushes before it calls this method, so a call that does not await it has released its lock by now. After
 * a failure, such as that of a `beforeTransactionCommit` hook, the transaction may still be open.
 */
function trackCommit(original: End): End {
  return function (context, ...rest) {
    const begun = transactions.get(context);
    if (!begun) return original.call(this, context, ...rest);
    const { transaction, reportLateCommit } = begun;
    reportLateCommit();
    const commit = (): unknown =>
      onSettled(
        () => runCommit(transaction, () => original.call(this, context, ...rest)),
        (failure) => (failure && transaction.isOpen ? endCommit(transaction) : transaction.end('committed')),
      );
    return commitUnlessLost(transaction, commit, () => this.rollback(context, ...rest));
  };
}

function trackRollback(original: End): End {
  return function (context, ...rest) {
    const transaction = transactions.get(context)?.transaction;
    return rollBackOnce(transaction, () =>
      onSettled(
        () => original.call(this, context, ...rest),
        () => transaction?.end('rolled-back'),
      ),
    );
  };
}
