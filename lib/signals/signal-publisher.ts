/** Publishes signals and collects their acknowledgements. */
import { randomBytes } from 'node:crypto';
import { backoffMs } from '../common/time/backoff.js';
import { realDelay } from '../common/async/native-scheduling.js';
import { retry } from '../common/time/retry.js';
import { finishedWithin, pause, setResponseTimer } from '../common/time/timeouts.js';
import type { Clock, Timer } from '../common/time/clock.js';
import { quote } from '../common/errors/errors.js';
import type { Route } from '../core/backend-calls/request-lane.js';
import type { AskInTime } from '../core/server/request-deadlines.js';
import type { ServerAccess } from '../core/server/server-access.js';
import type { StoreCaller, StoreOperation } from './inbox.js';
import { encodeEnvelope, decodeAck, type DeliveryAck } from './signal-envelope.js';
import { patternsOf } from './signal-name.js';
import { RETRY_BACKOFF } from './signal-store.js';

/** Polling for acknowledgements, on stores without notifications. */
const ACK_POLLING = { initialMs: 20, maxMs: 100 };

/** An unclaimed unicast is withdrawn at the timeout, so busy subscribers get more time. */
const UNICAST_TIMEOUT_FACTOR = 3;

export interface OutgoingSignal {
  readonly name: string;
  /** As JSON. */
  readonly data: string;
  readonly retainMs: number;
}

/** Collects the acknowledgements of one signal. */
class AckCollector {
  readonly acks = new Map<string, number>();
  private awaited: readonly string[] | undefined;
  private done: (() => void) | undefined;

  constructor(private readonly isUnicast: boolean) {}

  add({ listener, reached }: DeliveryAck): void {
    this.acks.set(listener, reached);
    this.checkDone();
  }

  /** Acknowledgements may arrive before this call. */
  expect(listeners: readonly string[], done: () => void): void {
    this.awaited = listeners;
    this.done = done;
    this.checkDone();
  }

  get reached(): number {
    let sum = 0;
    for (const reached of this.acks.values()) sum += Math.max(0, reached);
    return sum;
  }

  /** Whether a listener claimed the unicast after its subscriber had left. It must then be resent under a new id. */
  get wasReturned(): boolean {
    return this.reached === 0 && [...this.acks.values()].some((reached) => reached < 0);
  }

  private checkDone(): void {
    const isComplete = this.awaited?.every((listener) => this.acks.has(listener));
    const isClaimed = this.isUnicast && this.awaited && (this.reached > 0 || this.wasReturned);
    if (isComplete || isClaimed) this.done?.();
  }
}

/** A unicast reaches at most one subscriber: it is resent only after its claimant has returned it. */
export class SignalPublisher {
  private readonly collectors = new Map<string, AckCollector>();
  private readonly nonce = randomBytes(12).toString('base64url');
  private ids = 0;
  private readonly pendingCalls = new Set<Promise<unknown>>();
  /** The store's lower limit, which is known after the first request. */
  private minAckTimeoutMs = 0;
  /** One read serves all pending signals. */
  private readingAcks: Promise<void> | undefined;

  /** @param ackTimeoutMs also limits the retries of a request */
  constructor(
    private readonly callStore: StoreCaller,
    private readonly access: Pick<ServerAccess, 'withDeadlines'>,
    private readonly clock: Clock,
    private readonly ackTimeoutMs: number,
  ) {}

  receive(ack: DeliveryAck): void {
    this.collectors.get(ack.id)?.add(ack);
  }

  /** Whether no signal is being sent, awaited or withdrawn. */
  get isIdle(): boolean {
    return this.pendingCalls.size === 0;
  }

  /** @returns the number of subscribers that acknowledged in time */
  async broadcast(signal: OutgoingSignal): Promise<number> {
    return (await this.track(this.send(this.newId(), signal, false))).reached;
  }

  /** @returns whether a subscriber received it */
  unicast(signal: OutgoingSignal): Promise<boolean> {
    return this.track(this.deliverOnce(signal));
  }

  /** Waits for the pending calls until `endMs`, or until none has settled for as long as a broadcast waits. */
  async drain(endMs: number): Promise<void> {
    let calls = [...this.pendingCalls];
    for (let before = Infinity; calls.length > 0 && calls.length < before;) {
      const limitMs = Math.min(this.broadcastTimeoutMs, endMs - this.clock.now());
      if (limitMs <= 0) return;
      before = calls.length;
      // A test's clock may have stopped, so the limit applies in real time too.
      const ended = new AbortController();
      const settled = Promise.race([Promise.allSettled(calls), realDelay(limitMs, { signal: ended.signal })]);
      await finishedWithin(this.clock, limitMs, settled);
      ended.abort();
      calls = calls.filter((call) => this.pendingCalls.has(call));
    }
  }

  private get broadcastTimeoutMs(): number {
    return Math.max(this.ackTimeoutMs, this.minAckTimeoutMs);
  }

  private track<T>(call: Promise<T>): Promise<T> {
    this.pendingCalls.add(call);
    return call.finally(() => this.pendingCalls.delete(call));
  }

  private async deliverOnce(signal: OutgoingSignal): Promise<boolean> {
    const endMs = this.clock.now() + this.ackTimeoutMs;
    for (;;) {
      const id = this.newId();
      const collector = await this.send(id, signal, true);
      if (collector.reached > 0) return true;
      if (!collector.wasReturned) return this.withdraw(id, signal.name);
      if (this.clock.now() >= endMs) return false;
    }
  }

  private newId(): string {
    return this.nonce + (this.ids++).toString(36);
  }

  /** Withdraws a unicast by claiming it. Returns true if a listener claimed it first. */
  private async withdraw(id: string, name: string): Promise<boolean> {
    const sender = this.newId();
    return this.requestWithRetry(
      `withdraw the signal ${quote(name)}`,
      { lane: 'signal withdrawals', isFollowUp: true },
      async (store) => {
        return (await store.claim(id, sender)) === 'gone';
      },
    );
  }

  private async send(
    id: string,
    { name, data, retainMs }: OutgoingSignal,
    isUnicast: boolean,
  ): Promise<AckCollector> {
    const { clock } = this;
    const collector = new AckCollector(isUnicast);
    let timer: Timer | undefined;
    this.collectors.set(id, collector);
    let repeats = 0;
    let ackTimeoutMs = 0;
    let isNotified = true;
    try {
      const awaited = await this.requestWithRetry(
        `send the signal ${quote(name)}`,
        { lane: 'signals' },
        (store, notAfterMs) => {
          this.minAckTimeoutMs = store.minAckTimeoutMs ?? 0;
          ackTimeoutMs = this.broadcastTimeoutMs * (isUnicast ? UNICAST_TIMEOUT_FACTOR : 1);
          isNotified = store.pollAcks === undefined;
          const isResend = repeats > 0;
          const envelope = encodeEnvelope({
            id,
            repeats: repeats++,
            isUnicast,
            sender: store.address,
            name,
            data,
          });
          return store.publish({
            id,
            names: patternsOf(name),
            envelope,
            isUnicast,
            isResend,
            retainMs,
            notAfterMs,
            ackTimeoutMs,
          });
        },
        retainMs > 0,
      );
      const acknowledged = new Promise<void>((resolve) => {
        // starts after publishing, however long that took
        timer = setResponseTimer(clock, resolve, ackTimeoutMs);
        collector.expect(awaited, resolve);
      });
      await (isNotified ? acknowledged : this.pollAcks(acknowledged));
      return collector;
    } finally {
      timer?.clear();
      this.collectors.delete(id);
    }
  }

  /** Polls for acknowledgements until `done` resolves. */
  private async pollAcks(done: Promise<void>): Promise<void> {
    const controller = new AbortController();
    const end = controller.signal;
    void done.then(() => controller.abort());
    for (let polls = 0; !end.aborted; polls++) {
      await pause(this.clock, backoffMs(ACK_POLLING, polls), end);
      if (end.aborted) return;
      await (this.readingAcks ??= this.readAcks());
    }
  }

  private async readAcks(): Promise<void> {
    const read: StoreOperation<readonly string[]> = async (store) => (await store.pollAcks?.()) ?? [];
    const texts = await this.callStore('read signal acknowledgements', read, 'unqueued').catch(() => []);
    this.readingAcks = undefined;
    for (const text of texts) {
      const ack = decodeAck(text);
      if (ack) this.receive(ack);
    }
  }

  /**
   * Retrying is safe because the signal id makes each operation idempotent.
   *
   * @param expires true for a retained signal, which would replace a newer one if it were delayed
   */
  private requestWithRetry<T>(
    what: string,
    route: Route,
    operation: StoreOperation<T>,
    expires = false,
  ): Promise<T> {
    const policy = { clock: this.clock, backoff: RETRY_BACKOFF, budgetMs: this.ackTimeoutMs };
    const send = (ask?: AskInTime): Promise<T> =>
      retry(policy, () => this.callStore(what, operation, route, ask));
    return expires ? this.access.withDeadlines(send) : send();
  }
}
