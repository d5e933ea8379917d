import { currentScope, enclosingScopes, type Scope } from '../context/context.js';
import { currentEmitters } from '../context/emitter.js';
import type { HeldLease } from '../lease/lease.js';
import type { LocksAfterSnapshot } from './locks-after-snapshot.js';
import { findRequestScope } from './request-scope.js';
import { runningLeases } from './running-leases.js';
import { Boundary } from './boundary.js';

/** `unknown`: the commit was sent, or may have been, and was not confirmed. */
export type TransactionOutcome = 'committed' | 'rolled-back' | 'unknown';

/** Must not reject, and must not wait for a lock of its transaction, which is released afterwards. */
export type OutcomeListener = (outcome: TransactionOutcome) => Promise<void> | void;

/** The library that runs a transaction. */
export interface TransactionSource {
  /** Identifies the database. A transaction suspends the enclosing one on the same connection. */
  readonly connection: object;
  /** Returns false where the library has suspended the caller's transaction. Default: always true. */
  isActive?(): boolean;
}

export interface Savepoint {
  /** Also ends the savepoints created after this one. Only the first call counts. Never rejects. */
  end(outcome: 'released' | 'rolled-back' | 'unknown'): Promise<unknown> | undefined;
}

/** The open transactions of this process. Only `Transaction` changes the set. */
export const openTransactions = new Set<Transaction>();

/**
 * One database transaction, from the request for a connection until it has committed or rolled back. Library adapters
 * get it from `runTransaction` or `beginTransaction`, and report to it what the database does.
 */
export class Transaction extends Boundary {
  /** The lock scope and the request scope in which the transaction began. */
  scope = currentScope();
  request = findRequestScope();
  /** If a listener began the transaction, the locked calls of its emitters are around it too. */
  emitters = currentEmitters();
  /** The library's object for running statements, while the application may use it. */
  client: unknown;
  /**
   * Set by an adapter: whether the transaction may have taken a snapshot already, and nothing would refuse a decision
   * that is based on its old data. Consulted for a warning when a key is first acquired inside it.
   */
  mayHaveStaleSnapshot: (() => boolean) | undefined;
  /** Set by an adapter that refuses stale reads, once the transaction has taken its snapshot. */
  locksAfterSnapshot: LocksAfterSnapshot | undefined;
  /** The leases of the locked calls in which the transaction began or ran a statement. A loss among them forbids its commit. */
  readonly protectingLeases = new Set(runningLeases());
  /** Set by the lock service to learn which locked calls use a transaction that is not in their async context. */
  onStatement: (() => void) | undefined;
  /** The keys that the transaction holds or awaits, as callers wrote them. */
  readonly keys = new Set<string>();
  /** Set by `end`. */
  outcome: TransactionOutcome | undefined;
  /** The result of `end`. */
  ending: Promise<unknown> | undefined;
  /** The leases of the locked calls around it when it began. */
  private readonly outerLeases: HeldLease[] = [];
  private usingLeases: WeakSet<HeldLease> | undefined;
  private readonly listeners: OutcomeListener[] = [];
  /** For each open savepoint, the number of listeners that precede it. */
  private readonly savepoints: { readonly listeners: number }[] = [];
  private readonly cleanups: OutcomeListener[] = [];

  /** @param isManual whether separate calls begin and end the transaction, instead of one call with a callback */
  constructor(
    readonly adapter: TransactionSource,
    readonly isManual = false,
  ) {
    super();
    for (let { scope } = this; scope; scope = scope.outer) if (scope.open) this.outerLeases.push(scope.lease);
    openTransactions.add(this);
  }

  get isOpen(): boolean {
    return this.outcome === undefined;
  }

  /** Whether it holds, awaits or runs under any key. */
  get usesLocks(): boolean {
    return this.keys.size > 0 || this.outerLeases.length > 0;
  }

  /** Whether it holds, awaits or runs under the key, as callers wrote it. */
  usesKey(name: string): boolean {
    return this.keys.has(name) || this.outerLeases.some(({ keys }) => keys.includes(name));
  }

  /** Whether the caller's statements run in this transaction. */
  get isActive(): boolean {
    return this.isOpen && this.adapter.isActive?.() !== false;
  }

  /** Whether a locked call began inside this transaction, instead of around it. Both must surround the running code. */
  contains(scope: Scope): boolean {
    for (let outer = this.scope; outer; outer = outer.outer) if (outer === scope) return false;
    return !this.emitters.some(({ scopes }) => scopes.includes(scope));
  }

  /** Reports a statement of this transaction. Call in the statement's async context, which shows the locks around it. */
  noteStatement(): void {
    if (this.isOpen) for (const lease of runningLeases()) this.protectingLeases.add(lease);
    this.onStatement?.();
  }

  /** Records that the locked calls around the running code have used this transaction. */
  noteUse(): void {
    for (const { lease } of enclosingScopes()) (this.usingLeases ??= new WeakSet()).add(lease);
  }

  /** Whether the code under the lease has used this transaction. Use inside its own callback is not recorded. */
  isUsedBy(lease: HeldLease): boolean {
    return this.usingLeases?.has(lease) === true;
  }

  /**
   * Reports once what became of the writes made at this point: when the transaction ends, or earlier if a savepoint that
   * is open now is rolled back. Awaited before the locks are released. Call only while the transaction is open.
   */
  onOutcome(listener: OutcomeListener): void {
    this.listeners.push(listener);
  }

  /** Runs the cleanup with the release of the locks, regardless of savepoints. Call only while the transaction is open. */
  onEnd(cleanup: OutcomeListener): void {
    this.cleanups.push(cleanup);
  }

  /** Records a savepoint. Its rollback releases no lock. */
  savepoint(): Savepoint {
    const savepoint = { listeners: this.listeners.length };
    this.savepoints.push(savepoint);
    return {
      end: (outcome) => {
        const index = this.savepoints.indexOf(savepoint);
        // The savepoint has ended already: by itself, with an earlier savepoint, or with the transaction.
        if (index < 0) return undefined;
        this.savepoints.length = index;
        // After a release, the listeners added since the savepoint wait for the transaction's own outcome.
        if (outcome === 'released') return undefined;
        return notify(this.listeners.splice(savepoint.listeners), outcome);
      },
    };
  }

  /**
   * Call as soon as the database has ended the transaction or its connection is gone, and before the library's commit
   * hooks run. Code in its async context is outside it from then on. The first outcome counts.
   *
   * @returns a Promise that resolves when the locks are released and never rejects, or undefined if nothing is pending
   */
  end(outcome: TransactionOutcome): Promise<unknown> | undefined {
    if (!this.isOpen) return this.ending;
    this.outcome = outcome;
    openTransactions.delete(this);
    // Drops the references, because a timer or connection created during the transaction keeps this object alive.
    this.scope = this.request = this.client = this.mayHaveStaleSnapshot = this.onStatement = undefined;
    this.emitters = [];
    this.locksAfterSnapshot = undefined;
    this.protectingLeases.clear();
    this.savepoints.length = this.outerLeases.length = 0;
    const release = (): Promise<unknown> | undefined => {
      const pending = [notify(this.cleanups.splice(0), outcome), this.release()].filter((one) => !!one);
      return pending.length > 0 ? Promise.all(pending) : undefined;
    };
    // The listeners finish first, so that the next holder of a lock sees their effects.
    const notifying = notify(this.listeners.splice(0), outcome);
    return (this.ending = notifying ? notifying.then(release) : release());
  }
}

/** Calls all listeners, and returns a Promise only if one of them is asynchronous. Never throws or rejects. */
function notify(listeners: OutcomeListener[], outcome: TransactionOutcome): Promise<unknown> | undefined {
  const pending: Promise<void>[] = [];
  for (const listener of listeners) {
    try {
      const result = listener(outcome);
      if (result) pending.push(result);
    } catch {
      // One listener's failure must not keep the locks or fail a committed transaction.
    }
  }
  return pending.length > 0 ? Promise.allSettled(pending) : undefined;
}

/** Whether an open transaction of this process holds the key, awaits it or runs under it. */
export function isUsedByTransaction(name: string): boolean {
  for (const transaction of openTransactions) if (transaction.usesKey(name)) return true;
  return false;
}
