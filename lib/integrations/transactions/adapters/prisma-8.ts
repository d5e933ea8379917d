/** Tracks Prisma 8, whose clients are plain objects. */
import { registerTransactionObject } from '../../../runtime/transaction-option.js';
import { PATCHES } from '../../../nest/patching/patches.js';
import { dialectOf } from '../sql/dialects.js';
import { runSqlTransaction, type SqlTransaction } from '../sql/sql-transaction.js';
import { fieldOf, isObject } from '../../../common/reflection.js';
import {
  hasRealMethods,
  trackingOf,
  type Method,
  type TransactionLibrary,
  type Work,
} from '../transaction-library.js';

type Transact = (this: unknown, work: Work, options?: { readonly isolationLevel?: unknown }) => unknown;

/** The result of a query, which runs when it is iterated or awaited. */
interface Rows extends AsyncIterable<unknown> {
  readonly constructor: new (rows: AsyncGenerator) => Rows;
}

let isInUse = false;

/** Whether a client of Prisma 8 has been found. */
export function hasClasslessClients(): boolean {
  return isInUse;
}

export const prisma8: TransactionLibrary = {
  name: 'Prisma',
  signature: { field: 'contract' },
  track({ instance: client, proxy }) {
    const contract = fieldOf(client, 'contract');
    if (!isObject(client) || !contract || !fieldOf(client, 'orm')) return undefined;
    if (!hasRealMethods(client, 'transaction', 'runtime')) return undefined;
    isInUse = true;
    const dialect = dialectOf(fieldOf(contract, 'target'));
    const trackCallback = (original: Transact): Transact =>
      function (work, options) {
        const database = { connection: client, dialect, isolation: options?.isolationLevel };
        return runSqlTransaction(database, (transaction, run) => {
          const callback: Work = (tx) => run(trackContext(tx, transaction), () => work(tx));
          return original.call(this, callback, options);
        });
      };
    return trackingOf(PATCHES.prisma.wrap(proxy ?? client, 'transaction', trackCallback));
  },
};

function trackContext(tx: object, transaction: SqlTransaction): object {
  registerTransactionObject(tx, transaction.tracked);
  // The ORM and the SQL builder run their statements through these.
  PATCHES.prisma.wrap<Method>(
    tx,
    'execute',
    (original) =>
      function (...args) {
        return transaction.observe(sqlOf(args[0]), () => original.apply(this, args));
      },
  );
  PATCHES.prisma.wrap<Method<object, Rows>>(
    tx,
    'query',
    (original) =>
      function (...args) {
        const rows = original.apply(this, args);
        return new rows.constructor(transaction.observeRows(sqlOf(args[0]), rows));
      },
  );
  PATCHES.prisma.wrap<Transact>(
    tx,
    'transaction',
    (original) =>
      function (work, options) {
        const callback: Work = (nested) => work(trackContext(nested, transaction));
        return transaction.runSavepoint(() => original.call(this, callback, options));
      },
  );
  return tx;
}

/** The plan of a raw query alternates text and parameters. Other plans have no text yet. */
function sqlOf(plan: unknown): unknown {
  const parts = fieldOf(fieldOf(plan, 'ast'), 'parts');
  if (!Array.isArray(parts)) return fieldOf(plan, 'sql');
  return parts.map((part) => (typeof part === 'string' ? part : '?')).join('');
}
