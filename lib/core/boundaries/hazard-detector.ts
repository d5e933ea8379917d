import type { KeyList } from '../../common/key.js';
import { setImmediate } from '../../common/native-scheduling.js';
import type { HeldLease } from '../lease/lease.js';
import type { ResolvedLockOptions } from '../input/options.js';
import type { ResolvedSettings } from '../input/settings.js';
import type { Attempt } from './attempt.js';
import { Boundary } from './boundary.js';
import { CallSite } from './call-site.js';
import type { Caller } from './caller.js';
import { onEscapedStatement } from './escaped-client.js';
import {
  currentHandler,
  manualTransactionOf,
  unscopedManualTransactions,
  type ManualTransaction,
} from './manual-transaction.js';
import type { SharingWarnings } from './sharing-warnings.js';
import { TransactionBoundaries } from './transaction-boundaries.js';
import { activeTransactions } from './transaction-tracking.js';
import type { Transaction } from './transaction.js';

/** A commit that the request did not await may still be in flight. */
const COMMIT_GRACE_MS = 250;

/** Warns of the lost updates that the service does not prevent, or prevents only with `strict`. Changes no acquisition. */
export class HazardDetector {
  /** The running nested calls of each lease. */
  private readonly children = new WeakMap<HeldLease, Map<HeldLease, ResolvedLockOptions>>();

  /** The leases whose release needs no check, or no further one. */
  private readonly settled = new WeakSet<HeldLease>();
  /** The decorated method of a lease, for when a library has queued a statement and its stack shows no caller. */
  private readonly methods = new WeakMap<HeldLease, string>();

  constructor(
    private readonly service: object,
    private readonly settings: Pick<ResolvedSettings, 'clock' | 'strict'>,
    private readonly warnings: SharingWarnings,
  ) {
    onEscapedStatement(service, (lease, transaction) => this.watchEscaped(lease, transaction));
  }

  /** Call when an acquisition starts. */
  checkCall(wanted: KeyList, caller: Caller): void {
    const { options, request } = caller;
    const emitter = caller.context?.emitter;
    if (this.settings.strict || !emitter) return;
    for (const { key, name } of options.reentrant ? wanted : []) {
      const [holder] = caller.holdersOf(key);
      if (holder && emitter.scopes.includes(holder) && holder.holds?.get(key)?.mode === 'exclusive')
        this.warnings.listenerShares(name, options);
    }
    if (request && emitter.boundary === request) this.warnings.listenerBoundary(wanted[0].name, options);
  }

  /** Call in the caller's async context when a lease is granted, before any boundary retains it. */
  watchLease(lease: HeldLease, attempt: Attempt, caller: Caller): void {
    for (const { lease: parent, open, serial } of attempt.parents)
      if (open && !serial) this.watchChild(parent, lease, caller.options);
    if (caller.options.holdUntil === 'return') return void this.settled.add(lease);
    if (caller.options.site !== undefined) this.methods.set(lease, caller.options.site);
    this.checkSnapshots(lease, attempt, caller);
    this.watchRelease(lease, caller);
    this.checkRivals(lease, caller);
    this.watchBranch(lease, caller);
    for (const transaction of caller.transactions) {
      const manual = manualTransactionOf(transaction);
      if (manual) this.watchOutliving(manual, lease.key);
    }
    for (const manual of caller.inferred.candidates) this.watchOutliving(manual, lease.key);
  }

  private watchChild(parent: HeldLease, child: HeldLease, options: ResolvedLockOptions): void {
    const known = this.children.get(parent);
    const running = known ?? new Map<HeldLease, ResolvedLockOptions>();
    running.set(child, options);
    child.onEnd(() => running.delete(child));
    if (known) return;
    this.children.set(parent, running);
    parent.onEnd(() => {
      // Deferred, because a stream or Observable that both calls return ends them in no fixed order.
      if (running.size > 0)
        setImmediate(() => running.forEach((terms, { key }) => this.warnings.outlivedParent(key, terms)));
    });
  }

  /** A key is new to a transaction if it came from the server, or from a sibling transaction that had to commit first. */
  private checkSnapshots(lease: HeldLease, { claimed, awaited }: Attempt, caller: Caller): void {
    const check = (transaction: Transaction): (() => void) | undefined => {
      if (!transaction.isOpen || !transaction.mayHaveStaleSnapshot) return undefined;
      const { all } = TransactionBoundaries.of(transaction);
      const isNew = (key: string): boolean => !all.some((one) => one.holdsOf(this.service)?.has(key));
      const first = claimed[0] ?? (this.settings.strict ? awaited.find(({ key }) => isNew(key)) : undefined);
      if (!first || !transaction.mayHaveStaleSnapshot()) return undefined;
      return () => this.warnings.staleSnapshot(first.name, caller.options);
    };
    for (const transaction of caller.transactions) check(transaction)?.();
    for (const manual of caller.inferred.candidates) {
      const warn = check(manual.transaction);
      if (warn) lease.onEnd(() => manual.isUsedBy(lease) && warn());
    }
  }

  /** Warns if the lock becomes free while a transaction that the call used, or may have used, is open. */
  private watchRelease(lease: HeldLease, caller: Caller): void {
    const { strict } = this.settings;
    const { options, request, inferred, context } = caller;
    const own = strict ? [] : (context?.transactions.filter(({ isActive }) => isActive) ?? []);
    const scoped = [...inferred.candidates, ...inferred.inherited];
    const unscoped = unscopedManualTransactions();
    if (own.length + scoped.length + unscoped.length === 0) return;
    const handler = currentHandler();
    const check = (): void => {
      const name = releasedKeyOf(lease);
      if (name === undefined) return;
      if (own.some(({ isOpen }) => isOpen)) this.warnings.releasedEarly(name, options);
      for (const manual of [...scoped, ...unscoped].filter(({ transaction }) => transaction.isOpen)) {
        const warn = (): void =>
          strict || unscoped.includes(manual)
            ? this.warnings.unprotectedHelper(name, manual.site)
            : this.warnings.releasedEarly(name, options);
        if (manual.isUsedBy(lease)) warn();
        else manual.suspect(handler, warn);
      }
    };
    lease.onEnd(() => (request ? request.onRelease(check) : check()));
  }

  private watchEscaped(lease: HeldLease, transaction: Transaction): void {
    if (this.settled.has(lease)) return;
    this.settled.add(lease);
    const site = this.methods.get(lease) ?? new CallSite();
    // The transaction of an older copy of the package is no boundary.
    const retainers = activeTransactions().filter((one) => one instanceof Boundary);
    const check = (): void => {
      const name = releasedKeyOf(lease);
      if (name !== undefined && transaction.isOpen) this.warnings.escapedClient(name, site);
    };
    lease.onEnd(() => {
      check();
      for (const retainer of retainers) retainer.onRelease(check);
    });
  }

  /** Warns if the call shares a lock that one of several helper transactions may need for itself. */
  private checkRivals(lease: HeldLease, { inferred }: Caller): void {
    if (!this.settings.strict) return;
    for (const manual of inferred.candidates) {
      if (!manual.transaction.isOpen || !inferred.hasRival(manual)) continue;
      const assumed = TransactionBoundaries.of(manual.transaction).assumed.holdsOf(this.service);
      const name = [...lease.holdsByKey].find(([key]) => assumed?.has(key))?.[1].name;
      if (name !== undefined)
        manual.suspect(currentHandler(), () => this.warnings.ambiguousHelpers(name, manual.site));
    }
  }

  /**
   * Warns if the call shares a key that a manual transaction has used, and runs none of its statements. It may be a
   * parallel branch, which nothing else tells from the transaction's own code, and then misses the uncommitted writes.
   */
  private watchBranch(lease: HeldLease, caller: Caller): void {
    if (!this.settings.strict) return;
    const own = caller.transactions.map(manualTransactionOf);
    const manuals = [...own, ...caller.inferred.candidates].filter((one) => one !== undefined);
    if (manuals.length === 0) return;
    const holds = [...lease.holdsByKey].filter(([, { mode }]) => mode === 'exclusive');
    const [first] = manuals.flatMap((manual) => {
      const used = manual.transaction.isOpen ? manual.usedKeys.get(this.service) : undefined;
      const shared = holds.find(([key]) => used?.has(key) && caller.holdersOf(key).length === 0);
      return shared ? [{ name: shared[1].name, began: manual.site }] : [];
    });
    const counts = manuals.map(({ statements }) => statements);
    lease.onEnd(() => {
      // Any statement may be that of a bare lease's holder.
      const isBare = caller.options.call?.hasCallback === false;
      const usedOnes = manuals.filter((one, index) =>
        isBare ? one.statements !== counts[index] : one.isUsedBy(lease),
      );
      for (const { usedKeys } of usedOnes) {
        const keys = usedKeys.get(this.service) ?? new Set<string>();
        for (const [key] of holds) keys.add(key);
        usedKeys.set(this.service, keys);
      }
      // The statements of a transaction with a callback are not attributed to leases.
      if (first && usedOnes.length === 0 && !own.includes(undefined))
        this.warnings.parallelBranch(first.name, first.began, caller.options);
    });
  }

  private watchOutliving(manual: ManualTransaction, name: string): void {
    const { transaction, site } = manual;
    manual.onOutlived(() => {
      if (!transaction.isOpen) return;
      const warn = (): void => this.warnings.outlivedRequest(name, site);
      const timer = this.settings.clock.setTimer(warn, COMMIT_GRACE_MS, true);
      transaction.onEnd(() => timer.clear());
    });
  }
}

/** The first key of an ended lease that no other lease or boundary holds. */
function releasedKeyOf(lease: HeldLease): string | undefined {
  return [...lease.holdsByKey.values()].find(({ shares }) => shares === 0)?.name;
}
