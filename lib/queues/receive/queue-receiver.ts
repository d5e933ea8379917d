/** Receives and settles the messages of one queue. */
import { nextTick } from '../../common/async/native-scheduling.js';
import type { Failure, Outcome } from '../../core/backend-calls/outcome.js';
import type { Timer } from '../../common/time/clock.js';
import { setResponseTimer } from '../../common/time/timeouts.js';
import type { IdlePoller } from './idle-poller.js';
import { PendingReceive, type ReceiveOptions, type TimedDelivery } from './pending-receive.js';
import { ReceiveList, type Poll } from './receive-list.js';
import { unavailable } from '../push/push-batcher.js';
import type { QueueReporter } from '../queue-reporter.js';
import { MAX_RESPONSE_BYTES, type ResolvedQueue } from '../input/queue-settings.js';
import type { Delivery, Settlement, QueueStore, ReceiveRequest, ReceiveResponse } from '../queue-store.js';
import { RequestSender, type QueueContext } from '../request-sender.js';
import { MAX_RETRY_MS, SettlementQueue } from './settlement-queue.js';
import { DirectDeliveryTracker } from './direct-delivery-tracker.js';
import type { MessageLease } from './visibility-renewer.js';

/** The polling interval, in case a notification is lost. */
const POLL_MS = 5_000;
/**
 * The polling interval of an idle queue on a server without notifications. The {@link IdlePoller} looks for its messages
 * with a cheaper request. Only a receive deletes expired dead letters, so one is still sent this often.
 */
const IDLE_POLL_MS = 60_000;
/** A wait can end before its first response has been read, as during a stall. That response gets at least this long. */
const GRACE_MS = 200;
const RETRY_DELAY_MS = 250;
/** The most messages in one request. A Redis script blocks the server while it runs; other stores may allow more. */
const DEFAULT_MAX_MESSAGES = 100;

/** Takes messages beyond those that pending receives ask for. It causes no request of its own. */
export interface PrefetchTarget {
  readonly visibilityMs: number;
  /** The number of messages that it can take now. */
  readonly room: number;
  add(deliveries: readonly TimedDelivery[]): void;
}

interface UnconfirmedRequest {
  readonly request: ReceiveRequest;
  readonly sentAtMs: number;
}

/**
 * Combines this process's receives and settlements on one queue. One request is in flight at a time and carries
 * everything that accumulated meanwhile, so an ack and the following receive share a request.
 */
export class QueueReceiver {
  readonly prefetchTargets = new Set<PrefetchTarget>();
  private readonly sender: RequestSender;
  private readonly settlements: SettlementQueue;
  private readonly flushListeners: (() => void)[] = [];
  private readonly receives = new ReceiveList();
  private isBusy = false;
  /** Counts the responses that have worked off part of a backlog of expired messages. */
  private advances = 0;
  /**
   * Whether a request is due although no receive may be pending. The server notifies one process of a message, so a
   * process that no longer waits must respond, or no other one would be notified.
   */
  private isWoken = false;
  private timer: Timer | undefined;
  private respondedAtMs = -Infinity;
  private readonly direct = new DirectDeliveryTracker();
  private lastFailure: Outcome<unknown> | undefined;
  /** The latest request, if it may have taken messages that never arrived. */
  private unconfirmed: UnconfirmedRequest | undefined;

  constructor(
    private readonly store: QueueStore,
    private readonly queue: ResolvedQueue,
    private readonly context: QueueContext,
    name: string,
    private readonly reporter: QueueReporter,
    private readonly poller: IdlePoller,
  ) {
    this.sender = new RequestSender(context, name, { lane: 'receives', queue: queue.name });
    this.settlements = new SettlementQueue(context);
  }

  /**
   * Resolves with an empty array if the wait expires.
   *
   * @throws LockUnavailableError if the server did not respond
   * @throws the reason of the signal
   */
  take(options: ReceiveOptions): Promise<readonly TimedDelivery[]> {
    if (options.signal?.aborted) return Promise.reject(options.signal.reason as Error);
    return new Promise((resolve, reject) => {
      const receive = new PendingReceive(options, this.receives, resolve, reject, this.unsubscribeIfIdle);
      receive.seenAdvances = this.advances;
      this.startTimeout(receive, receive.isLastPoll ? 2 * this.context.calls.limitMs : options.waitMs);
      this.schedule();
    });
  }

  private startTimeout(receive: PendingReceive, ms: number): void {
    if (ms === Infinity) return;
    const { clock } = this.context;
    const onTimeout = (): void => this.onTimeout(receive);
    // The last poll waits for the server's response, not for a message, so a blocked event loop must not time it out.
    receive.timer = receive.isLastPoll
      ? setResponseTimer(clock, onTimeout, ms)
      : clock.setTimer(onTimeout, ms);
  }

  /** @throws LockUnavailableError if the server did not confirm the settlement */
  settle(settlement: Settlement, hold: MessageLease, isRetried: boolean, hasKey: boolean): Promise<boolean> {
    return new Promise((resolve, reject) => {
      const settle = (outcome: Outcome<ReceiveResponse>, applied: boolean | undefined): void => {
        if (applied !== undefined) resolve(applied);
        else reject(unavailable(`${settlement.action} a message of the queue ${this.queue.name}`, outcome));
      };
      const isBulk = settlement.action === 'ack' && !hasKey;
      this.settlements.add({ settlement, hold, isRetried, isBulk, settle });
      this.schedule();
    });
  }

  /** Polls now, because a message may be available. */
  readonly poll = (): void => {
    this.receives.markAllDue();
    this.isWoken = true;
    this.schedule();
  };

  /** Accepts a direct delivery. One that no pending receive can use is repeated in the next response. */
  accept(delivery: Delivery, visibilityMs: number): void {
    const { direct, receives } = this;
    if (!direct.isNew(delivery.fence)) return;
    const { first } = receives;
    const sentAtMs = direct.earliestStartMs(visibilityMs, this.context.clock.now());
    const isUsable = first?.acceptsDirectDelivery === true && first.options.visibilityMs === visibilityMs;
    if (!isUsable || sentAtMs === undefined) return this.poll();
    direct.accept(delivery);
    first.complete([{ delivery, sentAtMs }]);
    // a direct delivery ends this process's subscription
    if (receives.size === 0) return;
    this.receives.markAllDue();
    this.schedule();
  }

  /** Unsubscribes after the last receive is cancelled, so that notifications go to other processes. */
  private readonly unsubscribeIfIdle = (): void => {
    if (this.receives.size === 0) this.reporter.clear();
    if (this.receives.size > 0 || !this.direct.subscription || this.context.closed.aborted) return;
    this.isWoken = true;
    this.schedule();
  };

  get unconfirmedSettlements(): number {
    return this.settlements.size;
  }

  get isWaiting(): boolean {
    return this.receives.size > 0;
  }

  /** Whether nothing is pending and any subscription on the server has expired. */
  get isIdle(): boolean {
    const isQuiet = !this.isBusy && this.receives.size === 0 && !this.hasRetries;
    return isQuiet && this.context.clock.now() - this.respondedAtMs > 2 * POLL_MS;
  }

  /** Resolves when the server has all settlements and cancellations; undefined if nothing is pending. */
  flush(): Promise<void> | undefined {
    if (!this.isBusy && !this.hasRetries) return undefined;
    return new Promise((resolve) => {
      this.flushListeners.push(resolve);
    });
  }

  /** Rejects pending receives, except those with a wait of at most `allowedWaitMs`. */
  cancel(reason: Error, allowedWaitMs = -1): void {
    if (this.receives.size === 0) return;
    for (const receive of this.receives.toArray())
      if (receive.options.waitMs > allowedWaitMs) receive.fail(reason);
    this.unsubscribeIfIdle();
  }

  /** Rejects everything that is pending. Call after the context's `closed` signal has aborted. */
  close(): void {
    const error = this.context.closed.reason as Error;
    this.timer?.clear();
    this.cancel(error);
    this.settlements.close(error);
  }

  private get hasRetries(): boolean {
    return this.settlements.hasRetries || this.unconfirmed !== undefined;
  }

  private schedule(): void {
    if (this.isBusy) return;
    this.isBusy = true;
    nextTick(this.sendIfNeeded);
  }

  /** Runs on the next tick, so that all calls of the current one share a request. */
  private readonly sendIfNeeded = (): void => {
    const hasUpdates = this.settlements.hasUnsent || this.isWoken;
    if (!hasUpdates && !this.hasRetries) while (this.flushListeners.length > 0) this.flushListeners.pop()?.();
    this.isBusy = hasUpdates || this.receives.hasDue;
    if (this.isBusy) void this.context.root.run(() => this.sendRequest());
  };

  private async sendRequest(): Promise<void> {
    const { store, queue, context, direct } = this;
    const failure = this.unconfirmed && (await this.recoverUnconfirmed(this.unconfirmed));
    const batch = this.settlements.nextBatch(store.batchLimit);
    const { sent: settlements, hasMoreRetries } = batch;
    this.isWoken = false;
    const maxMessages = store.batchLimit ?? DEFAULT_MAX_MESSAGES;
    const poll = hasMoreRetries ? undefined : this.receives.startPoll(maxMessages);
    const mayPrefetch = !hasMoreRetries && (poll !== undefined || settlements.length > 0);
    const target = mayPrefetch ? this.prefetchTarget(poll?.visibilityMs) : undefined;
    const { visibilityMs } = poll ?? target ?? queue;
    const { take = 0, waits = false, acceptsDirect = false } = poll ?? {};
    const unsubscribes = this.receives.size === 0 && direct.subscription !== undefined;
    const request = {
      settlements: settlements.map(({ settlement }) => settlement),
      take,
      prefetch: Math.min(target?.room ?? 0, maxMessages - take),
      maxBytes: MAX_RESPONSE_BYTES,
      visibilityMs,
      waits,
      pollMs: POLL_MS,
      acceptsDirect,
      seenFence: direct.seenFence,
      unsubscribes,
      ...(unsubscribes && direct.subscription),
    };
    const sentAtMs = context.clock.now();
    if (!failure) direct.onRequest(sentAtMs, waits ? { visibilityMs, acceptsDirect } : undefined);
    const outcome = failure ?? (await this.sender.send((id) => store.receive(id, queue, request)));
    this.respondedAtMs = context.clock.now();
    this.lastFailure = outcome.ok ? undefined : outcome;
    if (outcome.ok) {
      batch.confirm(outcome);
      if (unsubscribes) direct.subscription = undefined;
      const taken = direct.onResponse(sentAtMs, outcome.value);
      this.distribute(taken, sentAtMs, request, target);
      if (poll) this.scheduleNextPoll(outcome.value, poll);
      this.reporter.reportDeadLetters(outcome.value);
    } else {
      if (outcome.certainty === 'unknown' && take + request.prefetch > 0)
        this.unconfirmed = { request, sentAtMs };
      batch.fail(outcome);
      this.failReceives(outcome, poll ? this.receives.unanswered(poll) : []);
    }
    nextTick(this.sendIfNeeded);
  }

  /**
   * Returns the messages that a request without a response took. They would otherwise time out, which counts as a
   * delivery. The store keeps only a sender's latest response, so no new request may be sent until this succeeds.
   *
   * @returns the failure of the request that has to wait
   */
  private async recoverUnconfirmed(lost: UnconfirmedRequest): Promise<Failure | undefined> {
    const { store, queue, context } = this;
    const request = { ...lost.request, settlements: [], waits: false };
    const outcome = await this.sender.resend((id) => store.receive(id, queue, request));
    if (outcome.ok) {
      for (const { id, fence } of this.direct.onResponse(lost.sentAtMs, outcome.value))
        this.requeue(id, fence);
      this.reporter.reportDeadLetters(outcome.value);
    }
    const isOver = context.closed.aborted || context.clock.now() - lost.sentAtMs >= MAX_RETRY_MS;
    if (outcome.ok || isOver) this.unconfirmed = undefined;
    return outcome.ok ? undefined : { ...outcome, certainty: 'denied' };
  }

  /** The target with the most room, among those with this visibility timeout if one is given. */
  private prefetchTarget(visibilityMs: number | undefined): PrefetchTarget | undefined {
    let best: PrefetchTarget | undefined;
    for (const target of this.prefetchTargets)
      if (target.visibilityMs === (visibilityMs ?? target.visibilityMs) && target.room > (best?.room ?? 0))
        best = target;
    return best;
  }

  /** Assigns messages to pending receives, then the prefetched ones to their target, and returns the surplus to the queue. */
  private distribute(
    taken: readonly Delivery[],
    sentAtMs: number,
    { take, visibilityMs }: ReceiveRequest,
    target: PrefetchTarget | undefined,
  ): void {
    const timed = (from: number, to?: number): TimedDelivery[] =>
      taken.slice(from, to).map((delivery) => ({ delivery, sentAtMs }));
    let from = 0;
    for (let receive; (receive = this.receives.firstWith(visibilityMs));) {
      if (from >= taken.length) return;
      receive.complete(timed(from, from + receive.options.max));
      from += receive.options.max;
    }
    // Only the messages after the first `take` may wait for a handler, and they must not overtake a returned one.
    if (target && from >= take && this.prefetchTargets.has(target)) return target.add(timed(from));
    for (const { id, fence } of taken.slice(from)) this.requeue(id, fence);
  }

  /** Returns an unprocessed message without counting the delivery. */
  requeue(id: string, fence: string): void {
    const settlement = { action: 'return', id, fence, delayMs: 0, reason: '' } as const;
    this.settlements.add({ settlement, isRetried: true, isBulk: false, settle: () => undefined });
    this.schedule();
  }

  private scheduleNextPoll({ taken, nextMs, more, isIdle }: ReceiveResponse, poll: Poll): void {
    this.reporter.clear();
    if (isIdle) this.poller.watch(this.queue.name, this, this.queue.pollIntervalMs);
    else this.poller.unwatch(this.queue.name);
    if (more) this.advances++;
    if (more || taken.length >= poll.take) return this.receives.markAllDue();
    for (const receive of this.receives.unanswered(poll)) {
      receive.sawEmptyQueue = true;
      if (receive.isLastPoll) receive.complete([]);
    }
    this.pollAfter(Math.min(nextMs, isIdle ? IDLE_POLL_MS : POLL_MS));
  }

  private pollAfter(delayMs: number): void {
    this.timer?.clear();
    const isNeeded = this.receives.size > 0 || this.hasRetries;
    this.timer = isNeeded ? this.context.clock.setTimer(this.poll, delayMs, true) : undefined;
  }

  private failReceives(outcome: Failure, receives: readonly PendingReceive[]): void {
    for (const receive of receives) if (receive.isLastPoll) receive.fail(this.receiveError(outcome));
    if (this.context.closed.aborted) return;
    // a limited wait reports the failure to its caller
    if (this.receives.toArray().some(({ options }) => options.waitMs === Infinity))
      this.reporter.receiveFailed(outcome);
    this.pollAfter(RETRY_DELAY_MS);
  }

  private onTimeout(receive: PendingReceive): void {
    const { lastFailure } = this;
    if (receive.sawEmptyQueue && !lastFailure) return receive.complete([]);
    if (lastFailure) return receive.fail(this.receiveError(lastFailure));
    const { waitMs } = receive.options;
    const { limitMs } = this.context.calls;
    if (!receive.isLastPoll) {
      // the wait was shorter than a round trip, or the response has not been read yet
      receive.isLastPoll = true;
      receive.seenAdvances = this.advances;
      return this.startTimeout(receive, Math.max(GRACE_MS, limitMs - waitMs));
    }
    if (receive.seenAdvances === this.advances) return receive.fail(this.receiveError(undefined));
    if (waitMs > 0) return receive.complete([]);
    // The backlog can be of any length, and the call would keep the HTTP server open.
    if (this.context.isShuttingDown())
      return receive.fail(this.receiveError(undefined, 'the application is shutting down'));
    // Without a wait, an empty result means that the queue has no message, so a loop that drains it would end too early.
    receive.seenAdvances = this.advances;
    this.startTimeout(receive, 2 * limitMs);
  }

  private receiveError(
    outcome: Outcome<unknown> | undefined,
    why = 'the server did not respond in time',
  ): Error {
    const what = `take from the queue ${this.queue.name}`;
    return unavailable(what, outcome ?? { ok: false, certainty: 'denied', error: new Error(why) });
  }
}
