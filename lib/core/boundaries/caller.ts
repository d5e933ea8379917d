import { enclosingScopes, type Scope } from '../context/context.js';
import type { HeldLock } from '../lease/held-lock.js';
import type { ResolvedLockOptions } from '../input/options.js';
import { callerContext } from './caller-context.js';
import { InferredTransactions } from './inferred-transactions.js';
import { findRequestScope, enclosingRequestScopes, type RequestScope } from './request-scope.js';
import { contains, TransactionBoundaries, type AnyBoundary } from './transaction-boundaries.js';
import type { Transaction } from './transaction.js';

/**
 * The locked calls and boundaries around one acquisition. They are captured from the async context when it starts, and
 * each counts only while it is open.
 */
export class Caller {
  readonly context = callerContext();
  /** The transactions in its async context, without the suspended ones and those of code that it is detached from. */
  readonly transactions: readonly Transaction[];
  readonly inferred: InferredTransactions;
  /** The boundary of its `holdUntil: 'request'`. */
  readonly request: RequestScope | undefined;
  /** The boundaries that retain its lease from the moment it is granted. */
  readonly retainers: readonly AnyBoundary[];
  private readonly scopes: readonly Scope[];
  private readonly enclosing: readonly AnyBoundary[];

  /** @param isStrict whether transactions retain leases */
  constructor(
    private readonly service: object,
    readonly options: ResolvedLockOptions,
    isStrict: boolean,
  ) {
    const active = this.context?.transactions.filter(({ isActive }) => isActive) ?? [];
    const inherited = active.filter((one) => this.context?.inherited?.includes(one));
    const requests = enclosingRequestScopes();
    this.scopes = enclosingScopes().filter((scope) => scope.service === service);
    this.transactions = active.filter((one) => !inherited.includes(one));
    this.inferred = new InferredTransactions(requests, this.context, isStrict);
    this.request = options.holdUntil === 'request' ? findRequestScope() : undefined;

    const own = isStrict ? this.transactions.map((one) => TransactionBoundaries.of(one)) : [];
    const detached = isStrict ? inherited.map((one) => TransactionBoundaries.of(one).detached) : [];
    this.enclosing = [...requests, ...own.flatMap(({ all }) => all), ...detached];
    this.retainers = [
      ...(this.request ? [this.request] : []),
      ...(options.holdUntil === 'return' ? [] : [...own.map(({ direct }) => direct), ...detached]),
    ];
  }

  /** The boundaries whose locks it may share. */
  get boundaries(): AnyBoundary[] {
    return [...this.enclosing, ...this.inferred.boundaries].filter(({ isOpen }) => isOpen);
  }

  /** The locks that the running calls and the boundaries around it keep. */
  get holds(): HeldLock[] {
    return [
      ...this.scopes.flatMap(({ open, lease }) => (open ? [...lease.holdsByKey.values()] : [])),
      ...this.boundaries.flatMap((boundary) => [...(boundary.holdsOf(this.service)?.values() ?? [])]),
    ];
  }

  /** The boundaries whose locks it may share now or later. */
  get possibleBoundaries(): AnyBoundary[] {
    return [...this.enclosing, ...this.inferred.possibleBoundaries];
  }

  /** The running calls around it that hold the key, innermost first. */
  holdersOf(key: string): Scope[] {
    return this.scopes.filter((scope) => scope.open && isUsable(holdOf(scope, key)));
  }

  /** The lock on the key that it can share, because a call or a boundary around it has it. */
  sharedHold(key: string): HeldLock | undefined {
    const [holder] = this.holdersOf(key);
    if (holder) return this.options.reentrant ? holdOf(holder, key) : undefined;
    return this.boundaries.map((boundary) => boundary.holdsOf(this.service)?.get(key)).find(isUsable);
  }

  /** Whether a boundary between it and the call around it retains the key, or is about to. */
  hasBoundaryInside(holder: Scope, key: string): boolean {
    return this.boundaries.some(
      (boundary) =>
        !contains(boundary, holder) &&
        (this.retainers.includes(boundary) ||
          this.inferred.boundaries.includes(boundary) ||
          boundary.holdsOf(this.service)?.has(key)),
    );
  }
}

function holdOf(scope: Scope, key: string): HeldLock | undefined {
  return (scope.holds ??= scope.lease.holdsByKey).get(key);
}

/** A lost lock counts, so that sharing it reports the loss. */
function isUsable(hold: HeldLock | undefined): boolean {
  return hold !== undefined && hold.state !== 'released';
}
