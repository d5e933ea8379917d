/** Numbers and retries the requests to a queue store. */
import type { AsyncResource } from 'node:async_hooks';
import { retryOutcome } from '../common/retry.js';
import type { CallRunner, Failure, Outcome } from '../core/requests/outcome.js';
import type { Clock } from '../common/clock.js';
import type { RequestId } from './queue-store.js';

const BACKOFF = { initialMs: 10, maxMs: 250 };

/** Dependencies shared by all queues of a service. */
export interface QueueContext {
  readonly clock: Clock;
  readonly calls: CallRunner;
  /** Aborts when the service is closed. */
  readonly closed: AbortSignal;
  /** Detaches a shared request from the async context of its first caller. */
  readonly root: AsyncResource;
}

/**
 * Resends a request until it is confirmed or times out; its number makes it idempotent. Callers must send one request
 * at a time.
 */
export class RequestSender {
  private requests = 0;

  constructor(
    private readonly context: QueueContext,
    private readonly name: string,
  ) {}

  /** @param limitMs the time limit of one attempt */
  send<T>(
    request: (requestId: RequestId) => Promise<T>,
    limitMs = this.context.calls.limitMs,
  ): Promise<Outcome<T>> {
    this.requests++;
    return this.resend(request, limitMs);
  }

  /** Sends under the number of the latest request. If the store executed that one, it repeats its response. */
  resend<T>(
    request: (requestId: RequestId) => Promise<T>,
    limitMs = this.context.calls.limitMs,
  ): Promise<Outcome<T>> {
    const { clock, calls, closed } = this.context;
    if (closed.aborted) return Promise.resolve(unsent(closed.reason as Error));
    const requestId = { sender: this.name, number: this.requests };
    const policy = { clock, backoff: BACKOFF, budgetMs: 2 * limitMs, signal: closed };
    return retryOutcome(policy, () => calls.outcome(() => request(requestId), limitMs));
  }
}

export const unsent = (error: Error): Failure => ({ ok: false, certainty: 'denied', error });
