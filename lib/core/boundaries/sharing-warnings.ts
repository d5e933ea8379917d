import { quote } from '../../common/errors/errors.js';
import { siteOf, type LockCall } from '../input/lock-call.js';
import type { UsageWarnings } from '../input/usage-warnings.js';
import type { CallSite } from './call-site.js';

/**
 * The warnings about nested calls, listeners and transactions. Each is logged once per call site. A "helper" is an
 * application function that begins a transaction and returns it, and `began` is the code that began the transaction.
 */
export class SharingWarnings {
  constructor(private readonly usage: UsageWarnings) {}

  overlap(name: string, call: LockCall): void {
    const site = siteOf(call);
    this.usage.once(
      `overlap ${site}`,
      `Two reentrant calls are inside the exclusive lock ${quote(name)} at the same time (${site}). Remove reentrant: true from them or from LockModule to run them one at a time.`,
    );
  }

  longLocalWait(name: string, waitedMs: number, call: LockCall): void {
    const site = siteOf(call);
    this.usage.once(
      `long wait ${site}`,
      `A nested call or listener has waited ${Math.round(waitedMs / 1_000)} s for the lock ${quote(name)}, behind the holder that started it or a parallel call of that holder (${site}). If that code in turn waits for this call, neither ends: let it await the call or its emitAsync() directly.`,
    );
  }

  outlivedParent(name: string, call: LockCall): void {
    const site = siteOf(call);
    this.usage.once(
      `unawaited ${site}`,
      `A nested call for the lock ${quote(name)} outlived the call around it, so the two were not mutually exclusive (${site}). Await the function that makes this call, or start that function with detached().`,
    );
  }

  lateCommit(name: string, site: string): void {
    this.usage.once(
      `transaction ${site}`,
      `The lock ${quote(name)} was released before its transaction ended, so the next holder can read stale data (${site}). Await the commit. If the transaction does not need the lock, start it with detached().`,
    );
  }

  /** @param holder the site of the lock that the commit keeps */
  skippedBehindCommit(name: string, holder: string, { site }: LockCall): void {
    this.usage.once(
      `skipped ${site ?? holder}`,
      `${site ?? 'A call'} was skipped, because a commit that was not awaited still kept the lock ${quote(name)} (${holder}). Await the commit.`,
    );
  }

  staleSnapshot(name: string, call: LockCall): void {
    const site = siteOf(call);
    this.usage.once(
      `snapshot ${site}`,
      `The lock ${quote(name)} was acquired inside a transaction that reads from a snapshot, which may predate the previous holder's commit (${site}). Acquire the lock first and open the transaction inside it.`,
    );
  }

  unprotectedHelper(name: string, began: CallSite): void {
    this.usage.once(
      `helper ${String(began)}`,
      `The lock ${quote(name)} was released before its transaction ended, so the next holder can read stale data. A helper began that transaction and returned (${String(began)}), outside a tracked request, job or handler. Wrap the whole unit of work in locks.scope(async () => …), or acquire the lock before the transaction begins.`,
    );
  }

  escapedClient(name: string, statement: CallSite | string): void {
    this.usage.once(
      `escaped ${String(statement)}`,
      `The lock ${quote(name)} was released before its transaction ended, so the next holder can read stale data. The transaction is used outside its callback or inside a newer transaction (${String(statement)}). Make the call directly inside it, or acquire the lock before the transaction begins.`,
    );
  }

  ambiguousHelpers(name: string, began: CallSite): void {
    this.usage.once(
      `helpers ${String(began)}`,
      `Parallel transactions of one request may have shared the lock ${quote(name)}, because a helper began them and returned (${String(began)}). Wrap each transaction in locks.scope(async () => …).`,
    );
  }

  parallelBranch(name: string, began: CallSite, call: LockCall): void {
    const site = siteOf(call);
    this.usage.once(
      `branch ${site}`,
      `A call shared the lock ${quote(name)} with a manual transaction but ran none of its statements, so it may have read stale data (${site}). The transaction began ${String(began)}. If they run in parallel, wrap the transaction in locks.scope(async () => …). If the call needs no data of the transaction, set holdUntil: 'return' on it.`,
    );
  }

  outlivedRequest(name: string, began: CallSite): void {
    this.usage.once(
      `open transaction ${String(began)}`,
      `A transaction that used the lock ${quote(name)} is still open after its request, job or handler has ended. It began ${String(began)}. It keeps its locks until it ends or its connection closes. Commit or roll back on every path, for example in finally.`,
    );
  }
}
