import { enclosingScopes, type Scope } from '../context/context.js';
import type { HeldLock } from '../lease/held-lock.js';
import type { ResolvedLockOptions } from '../input/options.js';
import { callerContext } from './caller-context.js';
import { InferredTransactions } from './inferred-transactions.js';
import { ManualTransaction } from './manual-transaction.js';
import { commitStorage } from './pending-commit.js';
import { findRequestScope, enclosingRequestScopes, type RequestScope } from './request-scope.js';
import { contains, TransactionBoundaries, type AnyBoundary } from './transaction-boundaries.js';
import type { Transaction } from './transaction.js';
import type { LockCall } from '../input/lock-call.js';

/**
 * The locked calls and boundaries around one acquisition. They are captured from the async context when the
 * acquisition starts, and each counts only while it is open.
 *
 * A "boundary" is a request or transaction that "retains" leases: it keeps their locks until it ends. A "manual"
 * transaction has separate begin and commit calls, and a "helper" is an application function that begins and returns one.
 */
export class Caller {
  readonly context = callerContext();
  /** The transactions in the async context, except the suspended ones and those that detached work has inherited. */
  readonly transactions: readonly Transaction[];
  /** The transactions outside the async context that a helper may have returned to the caller. */
  readonly inferred: InferredTransactions;
  /** The boundary that the call asks for with `holdUntil: 'request'`. */
  readonly request: RequestScope | undefined;
  /** The boundaries that retain the caller's lease from the moment of the grant. */
  readonly retainers: readonly AnyBoundary[];
  /** The locked calls of the same service around the caller, innermost first. */
  private readonly scopes: readonly Scope[];
  /** The boundaries in the async context whose locks the caller may share. */
  private readonly enclosing: readonly AnyBoundary[];

  /** @param inferred the helpers' transactions at the start of the acquisition, if it has started earlier */
  constructor(
    private readonly service: object,
    readonly options: ResolvedLockOptions,
    readonly call: LockCall,
    inferred?: InferredTransactions,
  ) {
    const active = this.context?.transactions.filter(({ isActive }) => isActive) ?? [];
    // A listener, or work started with `detached()`, inherits the transactions of the code that started it.
    const inherited = active.filter((one) => this.context?.inherited?.includes(one));
    const requests = enclosingRequestScopes();
    this.scopes = enclosingScopes().filter((scope) => scope.service === service);
    this.transactions = active.filter((one) => !inherited.includes(one));
    this.inferred = inferred ?? new InferredTransactions(requests, this.context);
    this.request = options.holdUntil === 'request' ? findRequestScope() : undefined;

    // A transaction has one boundary for each group of callers. Its own code shares the locks of `all`
    // groups, and its leases go to `direct`. Code that has only inherited the transaction uses `detached` for both.
    const own = this.transactions.map((one) => TransactionBoundaries.of(one));
    const detached = inherited.map((one) => TransactionBoundaries.of(one).detached);
    const commit = commitStorage.getStore();
    this.enclosing = [
      ...requests,
      ...own.flatMap(({ all }) => all),
      ...detached,
      ...(commit ? [commit] : []),
    ];
    this.retainers = [
      ...(this.request ? [this.request] : []),
      ...(options.holdUntil === 'return' ? [] : [...own.map(({ direct }) => direct), ...detached]),
    ];
  }

  /** The open boundaries whose locks the caller may share. */
  get boundaries(): AnyBoundary[] {
    return [...this.enclosing, ...this.inferred.boundaries].filter(({ isOpen }) => isOpen);
  }

  /** The locks that the running calls and the boundaries around the caller keep. */
  get holds(): HeldLock[] {
    return [
      ...this.scopes.flatMap(({ open, lease }) => (open ? [...lease.holdsByKey.values()] : [])),
      ...this.boundaries.flatMap((boundary) => [...(boundary.holdsOf(this.service)?.values() ?? [])]),
    ];
  }

  /** The boundaries whose locks the caller may share now, or once more is known about its helper transactions. */
  get possibleBoundaries(): AnyBoundary[] {
    return [...this.enclosing, ...this.inferred.possibleBoundaries];
  }

  /** The manual transactions that the caller is in or may be in. */
  get manualTransactions(): ManualTransaction[] {
    return [
      ...this.transactions.flatMap((one) => ManualTransaction.of(one) ?? []),
      ...this.inferred.candidates,
    ];
  }

  /** The running calls around the caller that hold the key, innermost first. */
  callsHolding(key: string): Scope[] {
    return this.scopes.filter((scope) => scope.open && isUsable(holdOf(scope, key)));
  }

  /**
   * The lock on the key that the caller can share: that of a call around the caller, or else that of a boundary.
   * Undefined if neither has the key, or if a nested call has declined to share with `reentrant: false`.
   */
  sharedHold(key: string): HeldLock | undefined {
    const [parent] = this.callsHolding(key);
    if (parent) return this.options.reentrant ? holdOf(parent, key) : undefined;
    return this.boundaries.map((boundary) => boundary.holdsOf(this.service)?.get(key)).find(isUsable);
  }

  /**
   * Whether a boundary that began inside the parent call retains the key, or will retain it for this caller.
   *
   * @example
   * locks.using('a', () =>                           // the parent
   *   db.transaction(() => locks.using('a', work)),  // the boundary, and the caller
   * );
   */
  hasBoundaryInside(parent: Scope, key: string): boolean {
    return this.boundaries.some(
      (boundary) =>
        !contains(boundary, parent) &&
        (this.retainers.includes(boundary) ||
          // A helper's transaction may retain the lease too, which is decided only when the call ends.
          this.inferred.boundaries.includes(boundary) ||
          boundary.holdsOf(this.service)?.has(key)),
    );
  }
}

/** The lock that a call holds on the key. The call's map of locks is built on first use. */
function holdOf(scope: Scope, key: string): HeldLock | undefined {
  return (scope.holds ??= scope.lease.holdsByKey).get(key);
}

/** Whether the lock can be shared. A lost lock counts, so that the call which shares it learns of the loss. */
function isUsable(hold: HeldLock | undefined): boolean {
  return hold !== undefined && hold.state !== 'released';
}
