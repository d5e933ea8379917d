/** Orders, batches and retries the settlements of one queue. */
import type { Failure, Outcome } from '../../core/backend-calls/outcome.js';
import type { ReceiveResponse, Settlement } from '../queue-store.js';
import type { QueueContext } from '../request-sender.js';
import type { MessageLease } from './visibility-renewer.js';

/** The limit of one request, because a script blocks the server. A store may allow more, but only of bulk settlements. */
const MAX_SINGLE_SETTLEMENTS = 200;
/** Bounded, because a settlement that the server always refuses would fail every receive sent with it. */
export const MAX_RETRY_MS = 300_000;

export interface PendingSettlement {
  readonly settlement: Settlement;
  /** Whether to resend it after a failed request, because it has no caller that could. */
  readonly isRetried: boolean;
  /** Whether a store can apply it together with others: it acknowledges a message without a key. */
  readonly isBulk: boolean;
  /** The lease that it ends; absent for the return of an unprocessed message. */
  readonly hold?: MessageLease;
  firstFailureMs?: number;
  settle(outcome: Outcome<ReceiveResponse>, applied: boolean | undefined): void;
}

/** The settlements of one request. */
export interface SettlementBatch {
  readonly sent: readonly PendingSettlement[];
  /** Whether failed settlements are left. They precede the next receive, which would otherwise redeliver their messages. */
  readonly hasMoreRetries: boolean;
  confirm(outcome: Outcome<ReceiveResponse> & { readonly ok: true }): void;
  fail(failure: Failure): void;
}

export class SettlementQueue {
  /** The results of handlers. */
  private results: PendingSettlement[] = [];
  /** Unprocessed messages go last: thousands of prefetched ones would hold up a result until its message is redelivered. */
  private returns: PendingSettlement[] = [];
  private readonly retries: PendingSettlement[] = [];
  private inFlight = 0;

  constructor(private readonly context: QueueContext) {}

  /** The number of settlements that the server has not confirmed. */
  get size(): number {
    return this.results.length + this.returns.length + this.retries.length + this.inFlight;
  }

  /** Whether any can be sent at once. */
  get hasUnsent(): boolean {
    return this.results.length + this.returns.length > 0;
  }

  /** Whether any wait for the next request after a failure. */
  get hasRetries(): boolean {
    return this.retries.length > 0;
  }

  add(pending: PendingSettlement): void {
    (isReturn(pending) ? this.returns : this.results).push(pending);
  }

  /** Takes the settlements of the next request. End the batch before taking another. */
  nextBatch(limit = MAX_SINGLE_SETTLEMENTS): SettlementBatch {
    if (this.hasRetries) {
      const retries = this.retries.splice(0);
      this.results = [...retries.filter((pending) => !isReturn(pending)), ...this.results];
      this.returns = [...retries.filter(isReturn), ...this.returns];
    }
    const { results, returns } = this;
    let singles = 0;
    const end = results.findIndex(
      ({ isBulk }, nth) => nth >= limit || (!isBulk && ++singles > MAX_SINGLE_SETTLEMENTS),
    );
    const sent = results.splice(0, end < 0 ? limit : end);
    sent.push(...returns.splice(0, Math.min(limit - sent.length, MAX_SINGLE_SETTLEMENTS - singles)));
    this.inFlight = sent.length;
    const left = { results: results.length, returns: returns.length };
    return {
      sent,
      hasMoreRetries: (results[0]?.firstFailureMs ?? returns[0]?.firstFailureMs) !== undefined,
      confirm: (outcome) => {
        this.inFlight = 0;
        sent.forEach(({ settle }, nth) => settle(outcome, outcome.value.settled[nth]));
      },
      fail: (failure) => {
        this.inFlight = 0;
        this.retryOrFail(sent, failure);
        // these have waited as long as those that were sent
        const unsent = [...results.splice(0, left.results), ...returns.splice(0, left.returns)];
        this.retryOrFail(unsent, { ...failure, certainty: 'denied' });
      },
    };
  }

  /** Fails the settlements that wait for a retry. */
  close(error: Error): void {
    for (const { settle } of this.retries.splice(0))
      settle({ ok: false, certainty: 'unknown', error }, undefined);
  }

  private retryOrFail(settlements: readonly PendingSettlement[], failure: Failure): void {
    const { clock, closed } = this.context;
    const nowMs = clock.now();
    for (const pending of settlements) {
      pending.firstFailureMs ??= nowMs;
      if (pending.hold && failure.certainty === 'unknown') pending.hold.mayBeSettled = true;
      if (pending.isRetried && !closed.aborted && nowMs - pending.firstFailureMs < MAX_RETRY_MS)
        this.retries.push(pending);
      else pending.settle(failure, undefined);
    }
  }
}

function isReturn({ settlement }: PendingSettlement): boolean {
  return settlement.action === 'return';
}
