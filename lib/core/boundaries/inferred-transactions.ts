import type { HeldLease } from '../lease/lease.js';
import type { CallerContext } from './caller-context.js';
import { manualTransactionsIn, type ManualTransaction } from './manual-transaction.js';
import type { RequestScope } from './request-scope.js';
import type { AnyBoundary } from './transaction-boundaries.js';

/**
 * The manual transactions that are not in a caller's async context, but that a helper may have begun for the caller.
 * A "manual" transaction has separate begin and commit calls. A "helper" is an application function that awaits
 * something, begins such a transaction and returns it.
 *
 * A transaction "retains" locks (keeps them until it ends) in groups called boundaries: `confirmed` for calls that ran
 * one of its statements, `assumed` for calls that ran none, and `detached` for listeners and other detached work.
 *
 * @example
 * const tx = await beginInHelper(); // awaits a connection first, so its async context ends with it
 * await locks.using('a', () => tx.update(stock)); // 'a' must stay locked until the next line
 * await tx.commit();
 */
export class InferredTransactions {
  /** For a caller whose request had no transaction when the call began. */
  static readonly none = new InferredTransactions([], undefined);

  /** The transactions that began in the caller's own request, job or handler. */
  readonly candidates: readonly ManualTransaction[];
  /** For a listener or other detached work, the transactions of the request that started the work. */
  readonly inherited: readonly ManualTransaction[];

  constructor(requests: readonly RequestScope[], context: CallerContext | undefined) {
    this.candidates = manualTransactionsIn(requests).filter((one) => one.mayCoverCaller());
    this.inherited = manualTransactionsIn(context?.detachedFrom ?? []).filter(
      (one) => !one.isDecidedByContext(),
    );
  }

  /** The open candidates that are the only helper transaction on their connection, so the caller can be in no other. */
  get unambiguous(): ManualTransaction[] {
    return open(this.candidates).filter((one) => !this.hasRival(one));
  }

  /** The boundaries whose locks the caller may share. */
  get boundaries(): AnyBoundary[] {
    const { unambiguous } = this;
    const provenHelpers = [...unambiguous, ...open(this.inherited)].filter(({ hasEscaped }) => hasEscaped);
    return [
      // An assumed lock may come from the caller's own previous call, so waiting for the lock could deadlock.
      ...open(this.candidates).map((one) => one.boundaries.assumed),
      // A confirmed lock protects writes of one transaction, so a caller that may be in another waits for the lock.
      ...unambiguous.map((one) => one.boundaries.confirmed),
      // The locks of a transaction's listeners are shared only once a statement has proved that a helper began it.
      ...provenHelpers.map((one) => one.boundaries.detached),
    ];
  }

  /** All boundaries that `boundaries` can come to include, as other candidates end and statements run. */
  get possibleBoundaries(): AnyBoundary[] {
    return [
      ...open(this.candidates).flatMap((one) => one.boundaries.indirect),
      ...open(this.inherited).map((one) => one.boundaries.detached),
    ];
  }

  /**
   * Whether another helper's transaction is open on the candidate's connection, so that the caller could be in either.
   *
   * @example
   * await Promise.all(orders.map(async () => {
   *   const tx = await beginInHelper(); await locks.using('a', () => tx.update(stock)); await tx.commit();
   * }));
   */
  hasRival(candidate: ManualTransaction): boolean {
    const others = open(this.candidates).filter((other) => other !== candidate);
    // `hasDirectCaller`: a lock call had that transaction in its async context, so it does not count as a helper's.
    return others.some((other) => other.connection === candidate.connection && !other.hasDirectCaller);
  }

  /**
   * The boundaries that retain a lease whose call has finished. A transaction that the call has used retains the lease.
   * If the call used no transaction on a connection, every helper's transaction there does, because writes may follow.
   *
   * @example
   * const em = await beginInHelper();
   * await locks.using('a', () => product.stock--); // runs no statement
   * await em.commit(); // writes the change
   */
  retainersOf(lease: HeldLease): AnyBoundary[] {
    const isUsed = ({ transaction }: ManualTransaction): boolean => transaction.isUsedBy(lease);
    const used = this.candidates.filter(isUsed);
    const assumed = this.candidates.filter(
      (one) => !one.hasDirectCaller && !used.some(({ connection }) => connection === one.connection),
    );
    return [
      ...open(used).map((one) => one.boundaries.confirmed),
      ...open(assumed).map((one) => one.boundaries.assumed),
      ...open(this.inherited.filter(isUsed)).map((one) => one.boundaries.detached),
    ];
  }
}

function open(manuals: readonly ManualTransaction[]): ManualTransaction[] {
  return manuals.filter(({ transaction }) => transaction.isOpen);
}
