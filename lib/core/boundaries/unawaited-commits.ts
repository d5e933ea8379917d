import { enclosingScopes } from '../context/context.js';
import type { UsageWarnings } from '../input/usage-warnings.js';
import type { HeldLease } from '../lease/lease.js';
import { callerContext } from './caller-context.js';
import type { LeaseSharing } from './lease-sharing.js';
import { addBoundaryOwner } from './lock-owners.js';
import { observeCommits, PendingCommit, type CommitObserver } from './pending-commit.js';
import { SharingWarnings } from './sharing-warnings.js';

/**
 * Handles a lease that ends while a commit that was called under it is in flight. With `strict`, the commit keeps the
 * locks until its outcome is known. Without it, their release is logged. A commit that is awaited has no effect here.
 *
 * @example
 * await locks.using('a', async () => {
 *   const tx = await db.transaction();
 *   await tx.update(stock);
 *   tx.commit();
 * });
 */
export class UnawaitedCommits implements CommitObserver {
  /** The commits in flight under each lease. */
  private readonly commits = new WeakMap<HeldLease, Set<PendingCommit>>();
  private readonly warnings: SharingWarnings;

  constructor(
    private readonly service: object,
    private readonly isStrict: boolean,
    private readonly sharing: LeaseSharing,
    usage: UsageWarnings,
  ) {
    this.warnings = new SharingWarnings(usage);
    observeCommits(service, this);
  }

  onCommit(lease: HeldLease, commit: PendingCommit): void {
    if (lease.endsOnReturn) return;
    const known = this.commits.get(lease);
    const commits = (known ?? new Set()).add(commit);
    commit.cleanups.push(() => commits.delete(commit));
    if (known) return;
    this.commits.set(lease, commits);
    lease.beforeEnd(() => commits.forEach((one) => this.endBefore(lease, one)));
  }

  onLateCommit(lease: HeldLease): void {
    const name = lease.endsOnReturn ? undefined : lease.releasedKey;
    if (name !== undefined) this.warnings.lateCommit(name, siteOf(lease));
  }

  /**
   * A lease from `acquire()` has no async context, so its commits are those in the context of the code that releases it.
   * Any other transaction of the request may belong to a parallel branch, which awaits its commit.
   */
  watchRelease(lease: HeldLease): void {
    if (lease.endsOnReturn) return;
    lease.beforeEnd(() => {
      for (const transaction of callerContext()?.transactions ?? []) {
        const commit = transaction.isActive ? PendingCommit.of(transaction) : undefined;
        if (commit) this.endBefore(lease, commit);
      }
    });
  }

  /** Call immediately before the lease ends. */
  private endBefore(lease: HeldLease, commit: PendingCommit): void {
    if (!commit.isOpen) return;
    if (this.isStrict) return this.retain(lease, commit);
    lease.onEnd(() => {
      const name = lease.releasedKey;
      if (name !== undefined) this.warnings.releasedEarly(name, { site: siteOf(lease) });
    });
  }

  private retain(lease: HeldLease, commit: PendingCommit): void {
    commit.retain(this.service, lease);
    const calls = enclosingScopes().filter(({ open, service }) => open && service === this.service);
    for (const [key, hold] of lease.holdsByKey) {
      const outerCalls = calls.filter((call) => call.lease.holdsByKey.has(key));
      addBoundaryOwner(hold, commit, outerCalls);
      this.sharing.recallHooks(commit, key);
    }
  }
}

function siteOf({ site, sources }: HeldLease): string {
  return site ?? sources[0]?.frame ?? 'unknown call site';
}
