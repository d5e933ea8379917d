/**
 * Tracks the interactive transactions of Prisma 7 and older. Extended clients and the clients of transactions are
 * proxies that inherit from the generated class. A batch runs no application code, so it needs no tracking.
 */
import { isProxy } from 'node:util/types';
import { onSettled } from '../../../common/async/on-settled.js';
import { registerTransactionObject } from '../../../runtime/transaction-option.js';
import { PATCHES } from '../../../nest/patching/patches.js';
import { exportedClass } from '../loaded-modules.js';
import { dialectOf } from '../sql/dialects.js';
import type { SnapshotUse } from '../sql/snapshot-use.js';
import { runSqlTransaction, type SqlTransaction } from '../sql/sql-transaction.js';
import { classOf, fieldOf, isObject } from '../../../common/reflection.js';
import {
  hasRealMethods,
  trackingOf,
  type Candidate,
  type TransactionLibrary,
  type Work,
} from '../transaction-library.js';

interface Options {
  readonly isolationLevel?: string;
  readonly timeout?: number;
}

interface Client {
  readonly _engine: object;
  readonly _activeProvider: string;
  readonly _engineConfig: { readonly transactionOptions?: Options };
}

interface RawClient {
  $queryRawUnsafe(sql: string): PromiseLike<unknown[]>;
}

interface Request {
  readonly action: string;
  readonly transaction?: { readonly id: unknown };
  /** For `$executeRawUnsafe`, the statement and its values. */
  readonly args: unknown;
}

type Transact = (
  this: Client,
  call: { readonly callback: Work; readonly options?: Options },
) => Promise<unknown>;
type CreateClient = (this: Client, transaction: { readonly id: unknown }, ...rest: unknown[]) => object;
type Execute = (this: Client, request: Request) => unknown;

const MAX_TIMER_MS = 2 ** 31 - 1;

/** Prisma's id of the transaction to which a client is bound. */
const ids = new WeakMap<object, unknown>();
const transactions = new Map<unknown, SqlTransaction>();

export const prisma: TransactionLibrary = {
  name: 'Prisma',
  signature: { method: '$transaction' },
  track(candidate) {
    const prototype = clientClassOf(candidate);
    if (!hasRealMethods(prototype, '$transaction', '$executeRawUnsafe', '_request')) return undefined;
    // Applications and extensions often override or bind `$transaction`, but never these.
    return trackingOf(
      PATCHES.prisma.wrap(prototype, '_createItxClient', recordId),
      PATCHES.prisma.wrap(prototype, '_executeRequest', trackStatement),
      PATCHES.prisma.wrap(prototype, '_transactionWithCallback', trackCallback),
    );
  },
  // The application chooses the folder of the generated class.
  files: /\/(?:index|client)\.[cm]?[jt]s$/,
  trackExports: (exports) =>
    prisma.track({ prototype: exportedClass(fieldOf(exports, 'PrismaClient')), instance: undefined }),
};

/** A client is a proxy that hides its class. */
function clientClassOf({ prototype, instance }: Candidate): object | undefined {
  if (!isObject(instance) || !isProxy(instance)) return prototype;
  try {
    const original: unknown = '_originalClient' in instance ? instance._originalClient : undefined;
    return isProxy(original) ? undefined : classOf(original);
  } catch {
    // the proxy of another library, which is unusable outside a request
    return undefined;
  }
}

function trackCallback(original: Transact): Transact {
  return function (call) {
    if (ids.has(this)) {
      const nest = (): Promise<unknown> => original.call(this, call);
      return transactions.get(ids.get(this))?.runSavepoint(nest) ?? nest();
    }
    const { _engine: connection, _activeProvider: provider, _engineConfig: config } = this;
    const isolation = call.options?.isolationLevel ?? config.transactionOptions?.isolationLevel;
    const timeoutMs = call.options?.timeout ?? config.transactionOptions?.timeout;
    return runSqlTransaction({ connection, dialect: dialectOf(provider), isolation }, (transaction, run) => {
      const callback: Work = (client) => {
        const id = ids.get(client);
        transactions.set(id, transaction);
        registerTransactionObject(client, transaction.tracked);
        transaction.queryWith((sql) => (client as RawClient).$queryRawUnsafe(sql));
        transaction.tracked.onEnd(() => void transactions.delete(id));
        return endAtTimeout(transaction, timeoutMs, () => run(client, () => call.callback(client)));
      };
      return original.call(this, { ...call, callback }).catch((error: unknown) => {
        if (hasExpired(error)) void transaction.tracked.end('rolled-back');
        throw error;
      });
    });
  };
}

/**
 * Ends the transaction if its callback outlasts the `timeout`. Prisma rolls back at that time, but reports it only when
 * the callback has settled. This timer is of the same kind as Prisma's and starts later, so it never fires first.
 */
function endAtTimeout(
  transaction: SqlTransaction,
  timeoutMs: number | undefined,
  callback: () => unknown,
): unknown {
  if (!timeoutMs || timeoutMs > MAX_TIMER_MS) return callback();
  const timer = setTimeout(() => void transaction.end(), timeoutMs).unref();
  return onSettled(callback, () => clearTimeout(timer));
}

/** Prisma rolls a transaction back at its `timeout`, and then refuses the commit. */
function hasExpired(error: unknown): boolean {
  const { code, message } = Object(error) as { code?: unknown; message?: unknown };
  return code === 'P2028' && String(message).includes('expired transaction');
}

function recordId(original: CreateClient): CreateClient {
  return function (transaction, ...rest) {
    const client = original.call(this, transaction, ...rest);
    ids.set(client, transaction.id);
    const outer = transactions.get(transaction.id);
    if (outer) registerTransactionObject(client, outer.tracked);
    return client;
  };
}

function trackStatement(original: Execute): Execute {
  return function (request) {
    const send = (): unknown => original.call(this, request);
    const transaction = request.transaction && transactions.get(request.transaction.id);
    return transaction ? transaction.observe(sqlOf(request), send, snapshotUseOfModel(request)) : send();
  };
}

/** Undefined for a raw query, whose text decides. On MySQL, a write of one record selects that record too. */
function snapshotUseOfModel({ action }: Request): SnapshotUse | undefined {
  if (action.endsWith('Raw')) return undefined;
  if (/^(?:find|count|aggregate|groupBy)/.test(action)) return 'read';
  return action.endsWith('Many') ? 'none' : 'incidental';
}

function sqlOf({ args }: Request): unknown {
  if (Array.isArray(args)) return args[0];
  // A query of TypedSQL has only its text.
  const query = args as { readonly strings?: string[]; readonly sql?: unknown } | undefined;
  return query?.strings?.join('?') ?? query?.sql;
}
