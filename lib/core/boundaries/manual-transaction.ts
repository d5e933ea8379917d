/**
 * Follows manual transactions beyond the async context. A context flows only into callees and continuations, so the
 * caller of a helper that awaits, begins a transaction and returns is not inside it. Instead, the transaction is
 * recorded in its request, job or handler, and the lock calls there infer whether they belong to it.
 *
 * A "manual" transaction has separate begin and commit calls instead of a callback. A "helper" is application code like:
 *
 *     async function beginInHelper() {
 *       return (await pool.connect()).begin();
 *     }
 */
import { enclosingScopes } from '../context/context.js';
import { scopesOfAwaiting } from '../context/emitter.js';
import { CallSite } from './call-site.js';
import { callerContext, stillOpen } from './caller-context.js';
import { isInContext, isSuspended, reportStatement } from './escaped-client.js';
import { enclosingRequestScopes, type RequestScope } from './request-scope.js';
import { TransactionBoundaries } from './transaction-boundaries.js';
import type { Transaction } from './transaction.js';

const NONE: readonly ManualTransaction[] = [];
const byTransaction = new WeakMap<Transaction, ManualTransaction>();
/** The open manual transactions that belong to no running request, job or handler. */
const unscoped = new Set<ManualTransaction>();
let isTracked = false;

/** The evidence about which code uses one manual transaction. A "handler" is a request, job, listener or `scope()`. */
export class ManualTransaction {
  /** The code that began the transaction, for warnings. */
  readonly site = new CallSite();
  /** Whether a lock call had the transaction in its async context, which suggests that no helper is involved. */
  hasDirectCaller = false;
  /** Whether a statement came from outside the transaction's async context, which proves that a helper is involved. */
  hasEscaped = false;
  /** The number of statements so far. */
  statements = 0;
  /** Called when the transaction ends or gets a direct caller. Either can settle which transaction a waiting call is in. */
  readonly watchers = new Set<() => void>();
  private readonly usedKeys = new Map<object, Set<string>>();
  /** The handler in which the transaction is recorded. */
  private scope: RequestScope | undefined;
  /** The transactions inside which this one began. */
  private readonly enclosing = callerContext()?.transactions ?? [];
  private readonly pendingWarnings = new Map<RequestScope | undefined, () => void>();
  private hasOutlivedScope = false;
  private outlivedListener: (() => void) | undefined;

  /** Registers the transaction with the running handler, and collects evidence from each of its statements. */
  private constructor(readonly transaction: Transaction) {
    unscoped.add(this);
    this.joinHandler();
    transaction.onStatement = () => {
      this.statements++;
      this.hasEscaped ||= !isInContext(transaction);
      transaction.noteUse();
      // A newer transaction has replaced this one for the running code, so this one cannot keep that code's locks.
      if (isSuspended(transaction)) reportStatement(transaction);
    };
    transaction.onOutcome((outcome) => this.end(outcome !== 'rolled-back'));
  }

  /** Starts to follow a transaction. Call where it begins, before it is added to the async context. */
  static track(transaction: Transaction): void {
    byTransaction.set(transaction, new ManualTransaction(transaction));
  }

  /** The evidence about a transaction. Undefined if it has ended, has a callback, or belongs to a library's method. */
  static of(transaction: Transaction): ManualTransaction | undefined {
    return byTransaction.get(transaction);
  }

  /** The groups of locks that the transaction keeps until it ends. Read only while the transaction is open. */
  get boundaries(): TransactionBoundaries {
    return TransactionBoundaries.of(this.transaction);
  }

  get connection(): object {
    return this.transaction.adapter.connection;
  }

  /** Records the transaction in the running handler, if there is one. A transaction joins only one handler. */
  joinHandler(): void {
    if (this.scope) return;
    this.scope = currentHandler();
    if (!this.scope) return;
    (this.scope.manualTransactions ??= new Set()).add(this);
    unscoped.delete(this);
  }

  /** The canonical keys of a lock service under which the transaction has run statements. Callers add to the set. */
  usedKeysOf(service: object): Set<string> {
    const keys = this.usedKeys.get(service) ?? new Set<string>();
    this.usedKeys.set(service, keys);
    return keys;
  }

  /**
   * Whether a helper may have returned the transaction to the running code. A transaction that began inside a locked
   * call belongs to that call for as long as the call runs.
   *
   * @example
   * void locks.using('a', async () => { const tx = await beginInHelper(); … });
   * await locks.using('b', work); // not covered by tx
   */
  mayCoverCaller(): boolean {
    const begunIn = this.transaction.scope;
    const around = [...enclosingScopes(), ...scopesOfAwaiting()];
    const isInOtherCall = begunIn?.open && !around.some(({ lease }) => lease === begunIn.lease);
    return !isInOtherCall && !this.isDecidedByContext();
  }

  /**
   * Whether the async context already shows which transaction the running code uses on this connection: this one, or
   * another one that does not enclose this one. Nothing has to be inferred then.
   *
   * @example
   * const tx = await beginInHelper();
   * await db.transaction(() => locks.using('a', work)); // in the new transaction, not in tx
   */
  isDecidedByContext(): boolean {
    const { transactions = [], suspended = [] } = callerContext() ?? {};
    const inContext = stillOpen([...transactions, ...suspended]);
    return inContext.some(
      (one) => one.adapter.connection === this.connection && !this.enclosing.includes(one),
    );
  }

  /**
   * Call when a lock call has this transaction in its async context. Such a call is a "direct caller".
   *
   * Until then, the transaction also retains the locks of calls outside its context, on the assumption that a helper
   * has returned it to them. A direct caller suggests that there is no helper, and that those calls are unrelated
   * parallel branches. The locks retained on that assumption are released, because keeping them could cause a deadlock.
   *
   * @example
   * await Promise.all([
   *   locks.using('a', work), // retained by tx only until the call for 'b'
   *   connect().then(async () => { const tx = await db.begin(); await locks.using('b', work); … }),
   * ]);
   */
  noteDirectCaller(): void {
    if (this.hasDirectCaller) return;
    this.hasDirectCaller = true;
    this.watchers.forEach((watcher) => watcher());
    void this.boundaries.assumed.release();
  }

  /**
   * Defers a warning until the handler commits the transaction from outside the transaction's async context. Such a
   * commit proves that a helper returned the transaction to that handler. Only the handler's first warning is kept.
   *
   * @example
   * const tx = await beginInHelper();
   * await locks.using('a', changeEntities); // runs no statement, so nothing is proved yet
   * await tx.commit(); // warns
   */
  warnIfCommittedBy(handler: RequestScope | undefined, warn: () => void): void {
    if (!this.pendingWarnings.has(handler)) this.pendingWarnings.set(handler, warn);
  }

  /** Calls the listener if the transaction is open after its handler has ended. Only the first listener is kept. */
  onOutlived(listener: () => void): void {
    if (this.outlivedListener) return;
    this.outlivedListener = listener;
    if (this.hasOutlivedScope) listener();
  }

  /** Call when the handler ends before the transaction, which from then on belongs to no running handler. */
  outliveScope(): void {
    this.hasOutlivedScope = true;
    unscoped.add(this);
    this.outlivedListener?.();
  }

  /** Unregisters the transaction, and logs the warning that `warnIfCommittedBy` has deferred. */
  private end(mayHaveCommitted: boolean): void {
    byTransaction.delete(this.transaction);
    unscoped.delete(this);
    this.scope?.manualTransactions?.delete(this);
    this.watchers.forEach((watcher) => watcher());
    // A rollback loses no update, and a commit from inside the async context is no evidence of a helper.
    if (mayHaveCommitted && !isInContext(this.transaction)) this.pendingWarnings.get(currentHandler())?.();
  }
}

/** The open manual transactions of these handlers, newest first, without those of other loaded copies of the package. */
export function manualTransactionsIn(scopes: readonly RequestScope[]): ManualTransaction[] {
  return scopes
    .flatMap(({ manualTransactions = [] }) => [...manualTransactions].reverse())
    .filter((one) => one instanceof ManualTransaction);
}

/** The open manual transactions that belong to no handler, and that a helper may have returned to the caller. */
export function unscopedManualTransactions(): readonly ManualTransaction[] {
  return unscoped.size === 0 ? NONE : [...unscoped].filter((one) => one.mayCoverCaller());
}

/**
 * Adds transactions that began before the running handler to that handler, if the handler has received their clients.
 *
 * @param findClients returns the objects on the request; called only if some transaction has no handler
 * @example
 * req.tx = await db.begin(); // in a middleware
 * await locks.using('a', () => req.tx.update(stock)); // in the handler
 */
export function adoptManualTransactions(findClients: () => ReadonlySet<unknown>): void {
  if (unscoped.size === 0) return;
  const clients = findClients();
  for (const one of unscoped)
    if (one.transaction.client && clients.has(one.transaction.client)) one.joinHandler();
}

/** The innermost request, job or handler around the caller. */
export function currentHandler(): RequestScope | undefined {
  return enclosingRequestScopes().find(({ acceptsTransactions }) => acceptsTransactions);
}

/** Whether the process uses a library with manual transactions. Handlers are not observed otherwise. */
export function tracksManualTransactions(): boolean {
  return isTracked;
}

/** Call at startup if the application has a library with manual transactions. */
export function enableManualTransactions(): void {
  isTracked = true;
}
