import type { Scope } from '../context/context.js';
import { Boundary } from './boundary.js';
import type { RequestScope } from './request-scope.js';
import type { Transaction } from './transaction.js';

/** Retains the locks of some of a transaction's callers, and ends with it. */
export class PartialBoundary extends Boundary {
  constructor(readonly transaction: Transaction) {
    super();
  }

  get isOpen(): boolean {
    return this.transaction.isOpen;
  }

  override release(): Promise<unknown> | undefined {
    return super.release();
  }
}

/** The kinds of boundary. */
export type AnyBoundary = RequestScope | Transaction | PartialBoundary;

const all = new WeakMap<Transaction, TransactionBoundaries>();

/**
 * The boundaries of one transaction, by how certain it is that a caller belongs to it. A caller shares the locks of its
 * own boundary and of those below it in this list, and waits for the others.
 */
export class TransactionBoundaries {
  /** For callers that have the transaction in their async context. */
  readonly direct: Transaction | PartialBoundary;
  /** For other callers of its request that ran one of its statements under the lock. */
  readonly confirmed: PartialBoundary;
  /** For other callers of its request that ran a statement of no transaction on its connection. */
  readonly assumed: PartialBoundary;
  /** For listeners and other detached work, whose statements may still run in it. */
  readonly detached: PartialBoundary;

  private constructor(transaction: Transaction) {
    const parts: PartialBoundary[] = [];
    const part = (): PartialBoundary => (parts[parts.length] = new PartialBoundary(transaction));
    // The transaction of another loaded copy may retain nothing itself.
    this.direct = 'retain' in (transaction as object) ? transaction : part();
    this.confirmed = part();
    this.assumed = part();
    this.detached = part();
    transaction.onEnd(async () => void (await Promise.all(parts.map(async (one) => one.release()))));
  }

  /** Call only while the transaction is open. */
  static of(transaction: Transaction): TransactionBoundaries {
    let boundaries = all.get(transaction);
    if (!boundaries) all.set(transaction, (boundaries = new TransactionBoundaries(transaction)));
    return boundaries;
  }

  get all(): AnyBoundary[] {
    return [this.direct, this.confirmed, this.assumed, this.detached];
  }
}

/** Whether a lock scope around the caller was opened inside the boundary. */
export function contains(boundary: AnyBoundary, scope: Scope): boolean {
  if ('encloses' in boundary) return boundary.encloses(scope.request);
  return (boundary instanceof PartialBoundary ? boundary.transaction : boundary).contains(scope);
}
