/** Numbers and retries the requests to a queue store. */
import type { AsyncResource } from 'node:async_hooks';
import { pause } from '../common/timeouts.js';
import type { CallRunner, Outcome } from '../core/outcome.js';
import type { Clock } from '../common/clock.js';
import type { RequestId } from './queue-store.js';

const FIRST_PAUSE_MS = 10;
const LONGEST_PAUSE_MS = 250;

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
  async send<T>(
    request: (requestId: RequestId) => Promise<T>,
    limitMs = this.context.calls.limitMs,
  ): Promise<Outcome<T>> {
    const { clock, calls, closed } = this.context;
    if (closed.aborted) return { ok: false, certainty: 'denied', error: closed.reason as Error };
    const requestId = { sender: this.name, number: ++this.requests };
    let nowMs = clock.now();
    const untilMs = nowMs + 2 * limitMs;
    let isUnknown = false;
    for (let pauseMs = FIRST_PAUSE_MS; ; pauseMs = Math.min(2 * pauseMs, LONGEST_PAUSE_MS)) {
      const outcome = await calls.outcome(() => request(requestId), limitMs, nowMs);
      if (outcome.ok) return outcome;
      isUnknown ||= outcome.certainty === 'unknown';
      const isOver = outcome.isFinal || closed.aborted || clock.now() + pauseMs >= untilMs;
      if (isOver) return isUnknown ? { ...outcome, certainty: 'unknown' } : outcome;
      await pause(clock, pauseMs, closed);
      nowMs = clock.now();
    }
  }
}
