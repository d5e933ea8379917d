import { enclosingScopes, type Scope } from '../context/context.js';
import { awaitingEmitters, type Emitter } from '../context/emitter.js';
import { HeldLock } from '../lease/held-lock.js';
import type { ResolvedLockOptions } from '../input/options.js';
import { callerContext, contextOf } from './caller-context.js';
import { InferredTransactions } from './inferred-transactions.js';
import { ManualTransaction } from './manual-transaction.js';
import { commitStorage } from './pending-commit.js';
import { enclosingRequestScopes, requestLocks, type RequestScope } from './request-scope.js';
import { contains, TransactionBoundaries, type AnyBoundary } from './transaction-boundaries.js';
import type { Transaction } from './transaction.js';
import type { LockCall } from '../input/lock-call.js';

/**
 * The locked calls and boundaries around one acquisition. They are captured from the async context when the
 * acquisition starts, and each counts only while it is open. A listener that its emitter awaits is a nested call, so
 * those of the emitter are around it too.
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

  /**
   * @param inferred the helpers' transactions at the start of the acquisition, if it has started earlier
   * @param emitters those of which the call is a nested call
   */
  constructor(
    private readonly service: object,
    readonly options: ResolvedLockOptions,
    readonly call: LockCall,
    inferred?: InferredTransactions,
    readonly emitters: readonly Emitter[] = call.result?.isIgnored ? [] : awaitingEmitters(),
  ) {
    const outermost = emitters.at(-1);
    const origin = outermost ? contextOf(outermost) : this.context;
    const active = this.context?.transactions.filter(({ isActive }) => isActive) ?? [];
    // Any other listener, or work started with `detached()`, inherits the transactions of the code that started it.
    const inherited = active.filter((one) => origin?.inherited?.includes(one));
    const scopes = enclosingScopes();
    const requests = enclosingRequestScopes();
    for (const emitter of emitters) {
      scopes.push(...emitter.scopes);
      requests.push(...emitter.requests.filter((one) => !requests.includes(one)));
    }
    this.scopes = scopes.filter((scope) => scope.service === service);
    this.transactions = active.filter((one) => !inherited.includes(one));
    this.inferred = inferred ?? new InferredTransactions(requests, origin);
    if (options.holdUntil === 'request') {
      requestLocks.areUsed = true;
      // A nested listener does not use its own scope, because its emitter may commit after it has ended.
      const usable = requests.filter(
        (one) => !one.isListener || !outermost || outermost.requests.includes(one),
      );
      for (const scope of usable) scope.activate();
      this.request = usable.find(
        ({ isOpen, isStream }) => isOpen && !(isStream && this.transactions.length > 0),
      );
    }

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
    return this.scopes.filter((scope) => scope.open && isUsable(scope.lease.holdsByKey.get(key)));
  }

  /**
   * The lock on the key that the caller can share: that of a call that is or was around it, or else that of a boundary.
   * Undefined if none has the key, or if a nested call has declined to share with `reentrant: false`.
   */
  sharedHold(key: string): HeldLock | undefined {
    const [parent] = this.callsHolding(key);
    if (parent) return this.options.reentrant ? parent.lease.holdsByKey.get(key) : undefined;
    const { kept } = this.call;
    if (kept instanceof HeldLock && kept.state === 'held' && kept.grant.claim.key === key) return kept;
    return this.boundaries.map((boundary) => boundary.holdsOf(this.service)?.get(key)).find(isUsable);
  }

  /**
   * Whether the other call ends without this one. That is so if it releases its own lease, and if every locked call
   * around this one is around it too, because it then waits for no lock that this one holds.
   */
  isSiblingOf(other: Caller | undefined): boolean {
    if (!other || other.call.record?.hasCallback === false) return false;
    return this.scopes.every((scope) => !scope.open || other.scopes.includes(scope));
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

/** Whether the lock can be shared. A lost lock counts, so that the call which shares it learns of the loss. */
function isUsable(hold: HeldLock | undefined): boolean {
  return hold !== undefined && hold.state !== 'released';
}
