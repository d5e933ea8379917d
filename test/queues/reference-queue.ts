import type {
  NewMessage,
  PushReceipt,
  DeadLettered,
  Settlement,
  QueueCounts,
  QueueRules,
  RejectResponse,
  RetryOutcome,
} from '../../lib/queues/queue-store.js';

/** How long a message that found the dead-letter queue full waits for its next try. */
const OVERFLOW_RETRY_MS = 10_000;

export interface ModelMessage {
  readonly arrival: NewMessage;
  readonly enqueuedAt: number;
  /** Set if it is hidden at the front of its key, where no delayed message can take its turn any more. */
  holdsKey?: boolean;
  readonly expiresAt: number;
  readonly priority: number;
  state: 'waiting' | 'delayed' | 'inFlight';
  /** The end of its delay or visibility timeout. */
  until: number;
  deliveries: number;
  afterTimeout: boolean;
  /** The fencing token of the delivery that may settle it. */
  fence: string | undefined;
  death: Omit<DeadLettered, 'id'> | undefined;
}

/** The promises of docs/reference/queues.md as a plain list, in which each message has exactly one state. */
export class ReferenceQueue {
  paused = false;
  /** The caller removes the entries that it has checked. */
  readonly deadLettered: DeadLettered[] = [];
  private messages: ModelMessage[] = [];
  private readonly deduplicated = new Map<string, { readonly id: string; readonly until: number }>();

  /** @param dead absent for a dead-letter queue */
  constructor(
    readonly rules: QueueRules,
    private readonly now: () => number,
    private readonly dead?: ReferenceQueue,
  ) {}

  push(batch: readonly NewMessage[], maxLength = this.rules.maxLength): readonly PushReceipt[] | 'full' {
    const needed = batch.filter((arrival) => !this.originalOf(arrival)).length;
    if (needed > 0 && this.messages.length + needed > maxLength) return 'full';
    return batch.map((arrival) => {
      const { id, dedupe, delayMs, ttlMs, priority } = arrival;
      const original = this.originalOf(arrival);
      if (original) return { id: original, duplicate: true };
      if (dedupe) this.deduplicated.set(dedupe.id, { id, until: this.now() + dedupe.ttlMs });
      const due = this.now() + delayMs;
      const state = delayMs > 0 ? 'delayed' : 'waiting';
      this.add(arrival, { state, priority, enqueuedAt: due, until: due, expiresAt: this.now() + ttlMs });
      return { id, duplicate: false };
    });
  }

  take(
    count: number,
    prefetch: number,
    visibilityMs: number,
    maxBytes: number,
  ): { taken: ModelMessage[]; more: boolean } {
    if (count + prefetch > 0) this.catchUp();
    const taken: ModelMessage[] = [];
    let bytes = 0;
    for (
      let next = this.next();
      next && taken.length < count + prefetch && !this.paused;
      next = this.next()
    ) {
      const hasStarted = next.deliveries > 0 || next.afterTimeout;
      const hasTtl = this.dead !== undefined && next.expiresAt < Infinity;
      if (taken.length >= count && (hasStarted || hasTtl)) break;
      if (this.dead && (next.death || (!hasStarted && next.expiresAt <= this.now()))) {
        this.deadLetter(next, 'expired');
        continue;
      }
      bytes += next.arrival.data.length;
      if (bytes > maxBytes && taken.length > 0) return { taken, more: taken.length < count };
      next.deliveries++;
      this.move(next, 'inFlight', visibilityMs);
      taken.push(next);
    }
    return { taken, more: false };
  }

  settle({ action, fence, delayMs, reason, error }: Settlement): boolean {
    const message = this.messages.find((one) => one.fence === fence);
    if (!message) return false;
    if (action === 'ack') this.remove(message);
    else if (this.dead && action === 'bury') this.deadLetter(message, reason, error);
    else if (action === 'nack' && message.deliveries >= this.rules.maxDeliveries)
      this.deadLetter(message, 'nack', error);
    else {
      if (action === 'return') message.deliveries--;
      else message.afterTimeout = false;
      message.fence = undefined;
      this.move(message, action === 'nack' && delayMs > 0 ? 'delayed' : 'waiting', delayMs);
    }
    return true;
  }

  reject(id: string, reason: string): RejectResponse {
    const message = this.messages.find(({ arrival }) => arrival.id === id);
    if (message) {
      message.fence = undefined;
      this.deadLetter(message, reason);
    }
    const deadLettered = this.deadLettered.splice(0);
    return { stuck: message && deadLettered.length === 0 ? 1 : 0, deadLettered };
  }

  renew(fence: string, visibilityMs: number): 'renewed' | 'gone' {
    const message = this.messages.find((one) => one.fence === fence);
    if (message) this.move(message, 'inFlight', visibilityMs);
    return message ? 'renewed' : 'gone';
  }

  count(): QueueCounts {
    const dead = this.dead ?? this;
    dead.expire();
    const counts = { waiting: 0, delayed: 0, inFlight: 0, dead: dead.messages.length, paused: this.paused };
    for (const { state } of this.messages) counts[state]++;
    return counts;
  }

  purge(): number {
    if (!this.dead) this.expire();
    const before = this.messages.length;
    this.messages = this.messages.filter(({ state }) => state === 'inFlight');
    return before - this.messages.length;
  }

  /** For a dead-letter queue. */
  list(): readonly ModelMessage[] {
    this.catchUp();
    return this.messages.filter(({ state }) => state === 'waiting');
  }

  retry(letter: ModelMessage | undefined): RetryOutcome {
    if (!letter) return 'missing';
    if (this.messages.length >= this.rules.maxLength) return 'full';
    this.dead?.remove(letter);
    this.add(letter.arrival, {});
    return 'retried';
  }

  remove(message: ModelMessage | undefined): void {
    this.messages = this.messages.filter((one) => one !== message);
  }

  /** Only the earliest message of a key competes; among the competitors, priority comes before order. */
  private next(): ModelMessage | undefined {
    const inOrder = this.inOrder();
    const isFirstOfKey = ({ arrival: { key } }: ModelMessage, at: number): boolean =>
      !this.dead || key === '' || inOrder.findIndex(({ arrival }) => arrival.key === key) === at;
    const candidates = inOrder.filter(isFirstOfKey).filter(({ state }) => state === 'waiting');
    if (this.dead && this.rules.newestFirst) candidates.reverse();
    return candidates.sort((a, b) => a.priority - b.priority)[0];
  }

  private inOrder(): ModelMessage[] {
    const rankOf = ({ holdsKey }: ModelMessage): number => (holdsKey ? 0 : 1);
    return this.messages.toSorted((a, b) => rankOf(a) - rankOf(b) || a.enqueuedAt - b.enqueuedAt);
  }

  /** A delayed message joins its key when a receive finds it due. */
  private hasTurn(message: ModelMessage): boolean {
    const { key } = message.arrival;
    const hasJoined = ({ arrival, state, deliveries }: ModelMessage): boolean =>
      arrival.key === key && (state !== 'delayed' || deliveries > 0);
    return key === '' || this.inOrder().find(hasJoined) === message;
  }

  private catchUp(): void {
    const due = this.messages.filter(({ state, until }) => state !== 'waiting' && until <= this.now());
    for (const message of due.sort((a, b) => a.until - b.until || (a.arrival.id < b.arrival.id ? -1 : 1))) {
      const timedOut = message.state === 'inFlight';
      message.state = 'waiting';
      if (this.dead && timedOut && (message.death || message.deliveries >= this.rules.maxDeliveries))
        this.deadLetter(message, 'timeout');
      else message.afterTimeout ||= timedOut;
    }
    (this.dead ?? this).expire();
  }

  private deadLetter(message: ModelMessage, reason: string, error?: string): void {
    const { dead } = this;
    if (!dead) return;
    dead.expire();
    const death = (message.death ??= { reason, deliveries: message.deliveries, ...(error && { error }) });
    if (dead.messages.length >= this.rules.maxDead) {
      message.holdsKey = this.hasTurn(message);
      if (message.holdsKey) this.move(message, 'inFlight', OVERFLOW_RETRY_MS);
      return;
    }
    this.remove(message);
    dead.add(message.arrival, { death, expiresAt: this.now() + this.rules.keepDeadMs });
    this.deadLettered.push({ id: message.arrival.id, ...death });
  }

  private expire(): void {
    this.messages = this.messages.filter(
      ({ state, expiresAt }) => state !== 'waiting' || expiresAt > this.now(),
    );
  }

  private move(message: ModelMessage, state: ModelMessage['state'], forMs: number): void {
    message.state = state;
    message.until = this.now() + forMs;
  }

  private originalOf({ dedupe }: NewMessage): string | undefined {
    const record = dedupe && this.deduplicated.get(dedupe.id);
    return record && record.until > this.now() ? record.id : undefined;
  }

  private add(arrival: NewMessage, given: Partial<ModelMessage>): void {
    const unused = { deliveries: 0, afterTimeout: false, fence: undefined, death: undefined, until: 0 };
    this.messages.push({
      arrival,
      state: 'waiting',
      enqueuedAt: this.now(),
      expiresAt: Infinity,
      priority: 0,
      ...unused,
      ...given,
    });
  }
}
