/** Limits and combines the concurrent requests for one key. */
import { Batcher } from '../../common/async/batcher.js';
import type { Clock } from '../../common/time/clock.js';
import { setImmediate } from '../../common/async/native-scheduling.js';
import type { ContendedEntry, ContendedResult, KeyBatching } from '../../spi/contended-batch.js';
import { resultsOf } from './group-commit.js';
import type { CallRunner, Failure, Outcome } from './outcome.js';
import {
  notSent,
  RequestBacklog,
  type Progress,
  type QueuedRequest,
  type QueueTicket,
} from './request-backlog.js';
import type { Limiter, RequestLimiter } from './request-limiter.js';

/** The share of its server's request slots that one key may occupy. */
const SLOT_SHARE = 1 / 4;
/** Enough to overlap client, network and server time. More would only make the batches smaller. */
const MAX_BATCHES = 4;

export interface KeyLimiterContext {
  readonly clock: Clock;
  readonly calls: CallRunner;
  readonly server: RequestLimiter;
  /** Undefined if the backend cannot combine requests. */
  readonly batching: KeyBatching | undefined;
  onCongestion(waiting: number, capacity: number): void;
  /** Called when nothing is queued or in flight. */
  onIdle(): void;
}

/**
 * Stands between the requests for one key and the limiter of their server. A server executes such requests one at a
 * time, so a slow key would otherwise fill every slot and the queue.
 *
 * The backlog stays here, where it can time out or be cancelled. In the server's queue it is represented by at most two
 * slot requests, one of them with priority, so other keys pass it. If the backend supports that, a slot carries a batch.
 */
export class KeyLimiter implements Limiter {
  private readonly capacity: number;
  private readonly backlog: RequestBacklog;
  /** The tickets in the server's queue, by whether they have priority. */
  private readonly slotRequests = new Map<boolean, QueueTicket>();
  private inFlight = 0;
  private progressAtMs = -Infinity;
  /** The outcome of the last request, if it failed. */
  private failure: Failure | undefined;
  private isScheduled = false;
  private isDispatching = false;

  /** @param subject describes its requests in an error message */
  constructor(
    readonly context: KeyLimiterContext,
    slotShare = SLOT_SHARE,
    private readonly subject = 'for this key',
  ) {
    const { clock, calls, server } = context;
    this.capacity = Math.max(1, Math.floor(server.capacity * slotShare));
    this.backlog = new RequestBacklog(clock, calls.limitMs, {
      // The server's limiter decides how long the wait for a slot may take.
      progressAtMs: () => (this.inFlight === 0 ? clock.now() : this.progressAtMs),
      onStall: (sinceMs) => this.reject(this.stallFailure(), sinceMs),
      onCongestion: (waiting) => context.onCongestion(waiting, this.capacity),
    });
  }

  /** The queued requests that the server's limiter does not count. */
  get waiting(): number {
    return this.backlog.size - this.slotRequests.size;
  }

  get isIdle(): boolean {
    return this.inFlight === 0 && this.backlog.size === 0;
  }

  enter(request: QueuedRequest, hasPriority: boolean, nowMs: number): QueueTicket | undefined {
    const isNext = this.backlog.size === 0 && !this.isDispatching && !this.isBatchable(request);
    if (isNext && this.inFlight < this.capacity && this.context.server.tryEnter()) {
      this.inFlight++;
      request.dispatch(nowMs);
      return undefined;
    }
    const ticket = this.backlog.add(request, hasPriority, nowMs);
    this.schedule();
    return ticket;
  }

  leave(outcome: Outcome<unknown> | undefined): void {
    this.inFlight--;
    if (outcome) this.failure = outcome.ok ? undefined : outcome;
    if (outcome?.ok) this.progressAtMs = this.context.clock.now();
    this.context.server.leave(outcome);
    this.schedule();
  }

  withdraw(ticket: QueueTicket): void {
    this.backlog.delete(ticket);
    this.withdrawSlotRequests();
    this.schedule();
  }

  progressOf(ticket: QueueTicket): Progress {
    const own = this.backlog.progressOf(ticket);
    const slotRequest = this.slotRequests.get(false);
    if (!slotRequest) return own;
    const { begun, ahead } = this.context.server.progressOf(slotRequest);
    return { begun: own.begun + begun, ahead: own.ahead + ahead };
  }

  /** Fails the requests that were queued up to `sinceMs`. */
  reject(failure: Failure, sinceMs = Infinity): void {
    this.backlog.reject(failure, sinceMs);
    this.withdrawSlotRequests();
    this.schedule();
  }

  private stallFailure(): Failure {
    if (this.failure?.certainty === 'denied') return this.failure;
    return notSent(
      `the lock server has completed no request ${this.subject} for ${this.context.calls.limitMs} ms`,
    );
  }

  private get batchSize(): number {
    return this.context.batching?.keyBatchSize ?? 1;
  }

  /** After an unknown outcome, a single request finds out whether the server responds: each may leave state behind. */
  private isBatchable(request: QueuedRequest): boolean {
    return request.joinsKeyBatch === true && this.batchSize > 1 && this.failure?.certainty !== 'unknown';
  }

  /** Whether the first queued request may take a slot. */
  private get hasRoom(): boolean {
    const { first } = this.backlog;
    if (!first || this.inFlight >= this.capacity) return false;
    return this.inFlight < MAX_BATCHES || !this.isBatchable(first.request);
  }

  private hasQueued(withPriority: boolean): boolean {
    const { size, prioritySize } = this.backlog;
    return withPriority ? prioritySize > 0 : size > prioritySize;
  }

  /** Timers and responses resume their callers one by one, so only a whole iteration of the event loop gathers a batch. */
  private schedule(): void {
    if (this.isScheduled) return;
    this.isScheduled = true;
    if (this.batchSize > 1) setImmediate(this.requestSlots);
    else void Promise.resolve().then(this.requestSlots);
  }

  private readonly requestSlots = (): void => {
    const { clock, server } = this.context;
    for (const hasPriority of [true, false])
      while (this.hasRoom && this.hasQueued(hasPriority) && !this.slotRequests.has(hasPriority)) {
        const ticket = server.enter(this.slotRequest(hasPriority), hasPriority, clock.now());
        if (ticket) this.slotRequests.set(hasPriority, ticket);
      }
    this.isScheduled = false;
    if (this.isIdle) this.context.onIdle();
  };

  /** A queued one keeps its position while the other fills the key's last slot, and may then exceed the limit by one. */
  private slotRequest(hasPriority: boolean): QueuedRequest {
    return {
      isRelease: this.backlog.first?.request.isRelease === true,
      dispatch: (nowMs) => {
        // Time spent waiting for a slot, or for a blocked event loop, does not count against the key.
        const hasWaited = this.slotRequests.delete(hasPriority) || this.inFlight === 0;
        if (hasWaited && !this.failure) this.progressAtMs = nowMs;
        this.useSlot(hasPriority, nowMs);
      },
      reject: (failure) => {
        this.slotRequests.delete(hasPriority);
        this.reject(failure);
      },
    };
  }

  /** Withdraws those that no queued request needs any more. */
  private withdrawSlotRequests(): void {
    for (const [hasPriority, ticket] of this.slotRequests) {
      if (this.hasQueued(hasPriority)) continue;
      this.slotRequests.delete(hasPriority);
      this.context.server.withdraw(ticket);
    }
  }

  private useSlot(hasPriority: boolean, nowMs: number): void {
    const { backlog } = this;
    const { batching, server } = this.context;
    const { first } = backlog;
    this.inFlight++;
    if (!first) return this.leave(undefined);
    // New claims must not use the priority of a release to overtake the requests for other keys.
    const takesNewClaims = !hasPriority || server.waiting === this.slotRequests.size;
    this.isDispatching = true;
    if (batching && backlog.size > 1 && this.isBatchable(first.request))
      this.sendBatch(batching, takesNewClaims, nowMs);
    else backlog.start(first, (request) => request.dispatch(nowMs));
    this.isDispatching = false;
    this.withdrawSlotRequests();
    this.schedule();
  }

  /** Sends the leading batchable requests as one, and does so synchronously, so that no later request overtakes them. */
  private sendBatch(batching: KeyBatching, takesNewClaims: boolean, nowMs: number): void {
    const { backlog } = this;
    let flush: (() => void) | undefined;
    const batch = new Batcher<ContendedEntry, ContendedResult>({
      send: async (entries) => {
        const outcome = await this.context.calls.outcome(() => batching.tryKeyBatch(entries));
        this.leave(outcome);
        return resultsOf(entries, outcome);
      },
      deferred: true,
      defer: (send) => (flush = send),
    });
    const add = (request: QueuedRequest): void => request.dispatchInBatch?.(batch, nowMs);
    let hasClaims = false;
    for (let room = this.batchSize; room > 0; room--) {
      const { first } = backlog;
      // A dispatched request can run user code, which may release another lease.
      if (!first?.request.joinsKeyBatch || (hasClaims && first.request.isRelease)) break;
      hasClaims = !first.request.isRelease;
      backlog.start(first, add);
      if (!takesNewClaims && backlog.prioritySize === 0) break;
    }
    flush?.();
  }
}
