/**
 * Follows manual transactions beyond the async context. A context flows only into callees and continuations, so the
 * caller of a helper that awaits, begins a transaction and returns is not inside it. Instead, the transaction is
 * recorded in its request, job or handler, and the lock calls there infer whether they belong to it.
 */
import { enclosingScopes } from '../context/context.js';
import type { HeldLease } from '../lease/lease.js';
import { CallSite } from './call-site.js';
import { callerContext } from './caller-context.js';
import { isInContext, isSuspended, reportStatement } from './escaped-client.js';
import { enclosingRequestScopes, type RequestScope } from './request-scope.js';
import type { Transaction } from './transaction.js';

const NONE: readonly ManualTransaction[] = [];
const byTransaction = new WeakMap<Transaction, ManualTransaction>();
/** The open ones that belong to no running request, job or handler. */
const unscoped = new Set<ManualTransaction>();
let isTracked = false;

/** What is known about the code that uses one manual transaction. */
export class ManualTransaction {
  readonly site = new CallSite();
  /** Whether a lock call had it in its async context, which suggests that no helper began it. */
  hasDirectCaller = false;
  /** Whether code outside its async context has run one of its statements, which proves that a helper began it. */
  hasEscaped = false;
  /** The number of statements that it has run. */
  statements = 0;
  /** The canonical keys under which it has run statements, by service. */
  readonly usedKeys = new Map<object, Set<string>>();
  /** Called when it ends or gets a direct caller. */
  readonly watchers = new Set<() => void>();
  private scope: RequestScope | undefined;
  private readonly enclosing = callerContext()?.transactions ?? [];
  /** By the request, job or handler of the call that would be at fault. */
  private readonly suspicions = new Map<RequestScope | undefined, () => void>();
  private hasOutlivedScope = false;
  private outlivedListener: (() => void) | undefined;

  private constructor(readonly transaction: Transaction) {
    unscoped.add(this);
    this.joinHandler();
    transaction.onStatement = () => {
      this.statements++;
      this.hasEscaped ||= !isInContext(transaction);
      transaction.noteUse();
      if (isSuspended(transaction)) reportStatement(transaction);
    };
    transaction.onOutcome((outcome) => this.end(outcome !== 'rolled-back'));
  }

  /** Call in the async context that begins the transaction, before that enters it. */
  static track(transaction: Transaction): void {
    byTransaction.set(transaction, new ManualTransaction(transaction));
  }

  get connection(): object {
    return this.transaction.adapter.connection;
  }

  /** Makes it part of the running request, job or handler, unless it has had one. */
  joinHandler(): void {
    if (this.scope) return;
    this.scope = currentHandler();
    if (!this.scope) return;
    (this.scope.manualTransactions ??= new Set()).add(this);
    unscoped.delete(this);
  }

  /** Whether the code under that lease has run one of its statements. */
  isUsedBy(lease: HeldLease): boolean {
    return this.transaction.isUsedBy(lease);
  }

  /** Whether the caller, which is in these transactions, may be the code that a helper has returned it to. */
  mayCoverCaller(own: readonly Transaction[], isDetached = false): boolean {
    const { transaction, connection, enclosing } = this;
    // It began under a lock that is still held, and the caller is not part of that work. Detached work has left it.
    const lock = transaction.scope;
    if (!isDetached && lock?.open && !enclosingScopes().some(({ lease }) => lease === lock.lease))
      return false;
    return own.every(
      (one) => one !== transaction && (one.adapter.connection !== connection || enclosing.includes(one)),
    );
  }

  noteDirectCaller(): void {
    if (this.hasDirectCaller) return;
    this.hasDirectCaller = true;
    this.watchers.forEach((watcher) => watcher());
  }

  /** Warns if that handler commits the transaction from outside its async context, which proves that a helper began it. */
  suspect(handler: RequestScope | undefined, warn: () => void): void {
    if (!this.suspicions.has(handler)) this.suspicions.set(handler, warn);
  }

  /** Calls the first listener it gets if the transaction is open after its request, job or handler has ended. */
  onOutlived(listener: () => void): void {
    if (this.outlivedListener) return;
    this.outlivedListener = listener;
    if (this.hasOutlivedScope) listener();
  }

  outliveScope(): void {
    this.hasOutlivedScope = true;
    unscoped.add(this);
    this.outlivedListener?.();
  }

  private end(mayHaveCommitted: boolean): void {
    byTransaction.delete(this.transaction);
    unscoped.delete(this);
    this.scope?.manualTransactions?.delete(this);
    this.watchers.forEach((watcher) => watcher());
    if (mayHaveCommitted && !isInContext(this.transaction)) this.suspicions.get(currentHandler())?.();
  }
}

export function manualTransactionOf(transaction: Transaction): ManualTransaction | undefined {
  return byTransaction.get(transaction);
}

/** The open manual transactions of these requests, jobs or handlers that may cover the caller, innermost first. */
export function manualTransactionsIn(
  scopes: readonly RequestScope[],
  own: readonly Transaction[],
  isDetached = false,
): ManualTransaction[] {
  return scopes
    .flatMap(({ manualTransactions = [] }) => [...manualTransactions].reverse())
    .filter((one) => one instanceof ManualTransaction)
    .filter((one) => one.mayCoverCaller(own, isDetached));
}

/** The open manual transactions outside any request, job or handler that may cover the caller. */
export function unscopedManualTransactions(): readonly ManualTransaction[] {
  if (unscoped.size === 0) return NONE;
  const { transactions = [], suspended = [] } = callerContext() ?? {};
  const own = [...transactions, ...suspended].filter(({ isOpen }) => isOpen);
  return [...unscoped].filter((one) => one.mayCoverCaller(own));
}

/**
 * Makes the transactions that began before the running handler part of it, if it was handed their clients.
 *
 * @param findClients called only if there are such transactions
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

export function startTrackingManualTransactions(): void {
  isTracked = true;
}
