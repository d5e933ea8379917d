import { enclosingScopes } from '../context/context.js';
import type { HeldLease } from '../lease/lease.js';
import { AcquirePass, type PassContext } from './acquire-pass.js';
import { addBoundaryOwner } from './lock-owners.js';
import { commitStorage, type CommitObserver, type PendingCommit } from './pending-commit.js';

/**
 * Handles a lease that ends while a commit that was called under it is in flight. The commit keeps
 * exclusive locks until its outcome is known. Any other release is logged. A commit that is awaited has no effect here.
 * A lease from `acquire()` is not covered: it has no async context, so nothing shows which commits were called under it.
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

  constructor(
    private readonly service: object,
    private readonly context: PassContext,
  ) {}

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
    if (name !== undefined) this.context.warnings.lateCommit(name, siteOf(lease));
  }

  /** Call immediately before the lease ends. */
  private endBefore(lease: HeldLease, commit: PendingCommit): void {
    if (!commit.isOpen) return;
    // A hook of the commit could not upgrade a read lock or permits, and would make the commit fail.
    const isExclusive = [...lease.holdsByKey.values()].every(({ mode }) => mode === 'exclusive');
    return isExclusive ? this.retain(lease, commit) : lease.onEnd(() => this.onLateCommit(lease));
  }

  private retain(lease: HeldLease, commit: PendingCommit): void {
    commit.retain(this.service, lease);
    const calls = enclosingScopes().filter(({ open, service }) => open && service === this.service);
    for (const [key, hold] of lease.holdsByKey) {
      const outerCalls = calls.filter((call) => call.lease.holdsByKey.has(key));
      addBoundaryOwner(hold, commit, outerCalls);
      hold.announceRelease({
        released: commit.whenReleased(),
        awaitsCaller: () => commit.isOpen && commitStorage.getStore() === commit,
        onSkipped: (call) => this.context.warnings.skippedBehindCommit(hold.name, siteOf(lease), call),
      });
      // A hook that already waits at the server would wait for the commit, which waits for that hook.
      for (const pass of AcquirePass.atServer(this.context, commit, key)) pass.restart();
    }
  }
}

function siteOf({ site, sources }: HeldLease): string {
  return site ?? sources[0]?.frame ?? 'unknown call site';
}
