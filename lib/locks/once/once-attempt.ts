/** Decides whether one execution of once-per-key work has succeeded. */
import type { TransactionOutcome } from '../../core/boundaries/transaction.js';
import type { HeldLease } from '../../core/lease/lease.js';
import type { WorkObserver, WorkResult } from '../../core/lease/work-observer.js';
import type { ReplyFailure, ReplyWatcher } from '../../nest/handlers/reply-watcher.js';
import {
  protectContextTransactions,
  watchUsedTransactions,
  type OpenTransaction,
} from './caller-transactions.js';

/**
 * `interrupted`: the work returned after its signal had aborted. `unknown`: its commit was not confirmed.
 * `rolled-back`: its own transaction seemed to commit, and did not. `left-on-value`: it is incomplete because its
 * subscriber took a value for the result.
 */
export type AttemptOutcome =
  | 'done'
  | ReplyFailure
  | 'interrupted'
  | 'unknown'
  | 'rolled-back'
  | 'left-on-value';

export interface AttemptListener {
  /** The work has returned, or one more of its transactions has committed, and others are still open. */
  onAwaitingCommit(): void;
  /** Called once, with a lease that it must release. Must not reject. */
  onEnd(outcome: AttemptOutcome, lease: HeldLease): Promise<void>;
}

/**
 * An attempt is done when its work has returned, complete, and all transactions around it have committed. It ends with
 * the last of these or with the first failure, but never while its work is running.
 */
export class OnceAttempt implements WorkObserver {
  /** The transactions whose commit it awaits. */
  readonly uncommitted = new Set<OpenTransaction>();
  /** Whether the work has returned, and only commits are outstanding. */
  awaitsCommit = false;
  result: WorkResult | undefined;
  /** Set if the work is a handler that may send its own reply. */
  reply: ReplyWatcher | undefined;
  /** Keeps the lock after the work's own lease has ended. */
  private readonly share: HeldLease;
  private onDone: (() => void) | undefined;
  private usedTransactions: () => OpenTransaction[];
  private failure: Exclude<AttemptOutcome, 'done'> | undefined;
  private wasLeftOnValue = false;
  /** The last call of the handler behind an interceptor. An inner interceptor may retry it. */
  private handler: { hasSucceeded: boolean } | undefined;

  /** Call in the async context of the work. */
  constructor(
    readonly lease: HeldLease,
    private readonly method: { readonly sites: readonly string[]; readonly isHandler: boolean },
    private readonly listener: AttemptListener,
  ) {
    this.share = lease.share();
    lease.observer = this;
    this.usedTransactions = watchUsedTransactions(lease);
    if (method.isHandler) this.handler = { hasSucceeded: false };
    else this.join(protectContextTransactions(lease));
  }

  /** False once its lock is lost or being released. */
  get holdsKey(): boolean {
    return this.share.held;
  }

  get hasFailed(): boolean {
    return this.failure !== undefined;
  }

  onIncomplete(): void {
    this.failure ??= this.wasLeftOnValue ? 'left-on-value' : 'failed';
  }

  onLeftOnValue(): void {
    this.wasLeftOnValue = true;
  }

  onResult(result: WorkResult): void {
    this.result = result;
  }

  /** Nest or an interceptor may answer with an error before the stream ends, but that is not the handler's failure. */
  onStreamedResult(): void {
    const failure = this.reply?.failure(this.result?.value);
    this.reply = { failure: () => failure };
  }

  ifDone(listener: () => void): void {
    this.onDone = listener;
  }

  onFalseCommit(outcome: 'rolled-back' | 'unknown'): void {
    this.failure ??= outcome;
  }

  onDeclined(site: string): void {
    if (this.method.sites.includes(site)) this.onIncomplete();
  }

  onHandler(result: Promise<unknown>): void {
    const handler = { hasSucceeded: false };
    this.handler = handler;
    this.failure = undefined;
    this.uncommitted.clear();
    this.usedTransactions = watchUsedTransactions(this.lease);
    this.join(protectContextTransactions(this.lease));
    result.then(
      () => (handler.hasSucceeded = true),
      () => undefined,
    );
  }

  /**
   * Call once, when the work has settled. Resolves when the key is marked or free, or at once if a commit or a reply is
   * due, because the caller may be the one to give it.
   */
  finish(hasReturned: boolean): Promise<void> {
    const { lease, reply } = this;
    if (!hasReturned || lease.leftWorkOut || this.handler?.hasSucceeded === false) this.onIncomplete();
    if (lease.mayHaveStoppedWork) this.failure ??= 'interrupted';
    this.join(this.usedTransactions());
    const failure = this.hasFailed ? undefined : reply?.failure(this.result?.value);
    if (!(failure instanceof Promise)) return this.onWorkEnd(failure);
    void failure.then((late) => this.onWorkEnd(late));
    return Promise.resolve();
  }

  private onWorkEnd(failure: ReplyFailure | undefined): Promise<void> {
    this.failure ??= failure;
    this.awaitsCommit = true;
    return this.endIfDecided();
  }

  private join(transactions: readonly OpenTransaction[]): void {
    for (const transaction of transactions) {
      if (this.uncommitted.has(transaction)) continue;
      this.uncommitted.add(transaction);
      transaction.onOutcome((outcome) => this.onTransactionEnd(transaction, outcome));
    }
  }

  private async onTransactionEnd(transaction: OpenTransaction, outcome: TransactionOutcome): Promise<void> {
    if (!this.uncommitted.delete(transaction)) return;
    if (outcome !== 'committed') this.failure ??= outcome === 'unknown' ? 'unknown' : 'failed';
    await this.endIfDecided();
  }

  private endIfDecided(): Promise<void> {
    if (!this.awaitsCommit) return Promise.resolve();
    if (this.failure === undefined && this.uncommitted.size > 0) {
      this.listener.onAwaitingCommit();
      return Promise.resolve();
    }
    this.awaitsCommit = false;
    this.uncommitted.clear();
    if (this.failure === undefined) this.onDone?.();
    return this.listener.onEnd(this.failure ?? 'done', this.share);
  }
}
