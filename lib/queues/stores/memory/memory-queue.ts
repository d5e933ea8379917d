/** One in-memory queue, with the same semantics as the Redis scripts. */
import type { Clock } from '../../../common/time/clock.js';
import type {
  NewMessage,
  PushReceipt,
  PushResult,
  Batch,
  DeadLetterQuery,
  Delivery,
  ListedPage,
  MessageQuery,
  Settlement,
  Renewal,
  QueueCounts,
  QueueRules,
  RetryOutcome,
  ReceiveResponse,
  ReceiveRequest,
  RejectResponse,
  RequestId,
  StoredDeadLetterPage,
} from '../../queue-store.js';
import { ABANDONED_MS, UNUSED_MS } from '../../queue-store.js';
import {
  deadLetterPage,
  decodeCursor,
  decodeDeadLettered,
  decodeDeath,
  decodePayload,
  encodeCause,
  encodePayload,
  withinBytes,
} from '../stored-format.js';
import { WaitingConsumers, type WaitingConsumer } from './waiting-consumers.js';
import { MessageHeap, type StoredMessage } from './message-heap.js';
import { listHeaps, type ListedHeap } from './message-pages.js';
import { ResponseCache } from './response-cache.js';

/**
 * A message's `place` sorts by priority and then by time in one number: `priority * PRIORITY` plus its due time in µs,
 * which a LIFO queue negates. The factor exceeds any such time, so that priorities do not mix.
 */
const PRIORITY = 4e15;
/** Deduplication records checked for expiry per lookup. */
const SWEEP_BATCH = 3;
/** The retry delay for a message that did not fit into the dead-letter queue. */
const STUCK_MS = 10_000;

/**
 * Each message is in exactly one heap: ready, delayed, in flight, or blocked behind the head of its key. The class also
 * serves as a dead-letter queue, which has no `dead` of its own and ignores keys.
 */
export class MemoryQueue {
  /** The time of the latest operation. */
  usedAtMs = 0;
  private readonly messages = new Map<string, StoredMessage>();
  private readonly ready = new MessageHeap(({ place, sequence }) => Math.sign(offsetOf(place)) * sequence);
  private readonly delayed = new MessageHeap();
  private readonly inFlight = new MessageHeap();
  /** Per ordering key: the deliverable message and those blocked behind it. `order` increases with each new group. */
  private readonly keyGroups = new Map<
    string,
    { head: StoredMessage; readonly rest: MessageHeap; readonly order: number }
  >();
  private groupsCreated = 0;
  private readonly dedupeRecords = new Map<string, { readonly id: string; readonly expiresAtMs: number }>();
  private sweeper = this.dedupeRecords.entries();
  private readonly consumers: WaitingConsumers;
  private readonly responses: ResponseCache;
  private lastSequence = 0;
  private paused = false;
  /** For the response of the current receive or rejection: the messages that found the dead-letter queue full, and those moved. */
  private stuck = 0;
  private deadLettered = '';
  /** The retention of a dead-letter queue, as its source queue recorded it. */
  private keepMs = Infinity;

  /** @param dead its dead-letter queue; undefined if this is one */
  constructor(
    name: string,
    private readonly clock: Clock,
    readonly dead?: MemoryQueue,
  ) {
    this.consumers = new WaitingConsumers(name, clock);
    this.responses = new ResponseCache(clock);
  }

  push(
    requestId: RequestId,
    { maxLength, newestFirst }: QueueRules,
    batches: readonly Batch[],
  ): readonly PushResult[] {
    return this.responses.once(requestId, () => {
      const results = batches.map((batch) => {
        const fresh = batch.filter(({ dedupe }) => !dedupe || this.findDuplicate(dedupe.id) === undefined);
        if (fresh.length > 0 && this.messages.size + fresh.length > maxLength) return 'full';
        return batch.map((message) => this.insert(message, newestFirst));
      });
      if (this.ready.size > 0) this.consumers.wake();
      this.consumers.wakeBefore(this.delayed.firstRank);
      return results;
    });
  }

  receive(
    requestId: RequestId,
    rules: QueueRules,
    request: ReceiveRequest,
    from: WaitingConsumer,
  ): ReceiveResponse {
    const response = this.responses.once(requestId, () => this.execute(rules, request, from));
    // A repeated request gets its cached response, but its messages may have been redelivered since.
    const isOurs = ({ id, fence }: Delivery): boolean => this.messages.get(id)?.fence === Number(fence);
    return { ...response, taken: response.taken.filter(isOurs) };
  }

  renew({ id, fence, visibilityMs }: Renewal): boolean {
    const stored = this.messages.get(id);
    // An expired delivery is ready again, and can still be renewed until another consumer receives it.
    const isHeld =
      stored?.fence === Number(fence) && (stored.heap === this.inFlight || stored.heap === this.ready);
    if (!isHeld) return false;
    this.inFlight.put(stored, this.nowMs + visibilityMs);
    this.consumers.wakeBefore(this.inFlight.firstRank);
    return true;
  }

  pause(paused: boolean): void {
    this.paused = paused;
    if (!paused) this.consumers.wake();
  }

  count(): QueueCounts {
    // A dead-letter queue reports its own messages as dead. No timer deletes the expired ones, so that happens here.
    const deadLetters = this.dead ?? this;
    deadLetters.expire();
    const [delayed, inFlight] = [this.delayed.size, this.inFlight.size];
    const waiting = this.messages.size - delayed - inFlight;
    const counts = {
      waiting,
      delayed,
      inFlight,
      dead: deadLetters.messages.size,
      paused: this.paused,
    };
    if (this.ready.size === 0) return counts;
    const { nowMs } = this;
    let oldestAgeMs = 0;
    for (const { heap, place } of this.messages.values())
      if (heap === this.ready) oldestAgeMs = Math.max(oldestAgeMs, nowMs - pushedMs(place));
    return { ...counts, oldestAgeMs };
  }

  hasBlocked(key: string): boolean {
    return (this.keyGroups.get(key)?.rest.size ?? 0) > 0;
  }

  listMessages(query: MessageQuery): ListedPage {
    if (query.state === 'delayed')
      return listHeaps([{ section: 'delayed', group: 0, heap: this.delayed }], query, this.nowMs);
    if (query.state === 'in-flight')
      return listHeaps([{ section: 'in-flight', group: 0, heap: this.inFlight }], query, this.nowMs);
    const heaps: ListedHeap[] = [{ section: 'ready', group: 0, heap: this.ready }];
    for (const { rest, order } of this.keyGroups.values())
      if (rest.size > 0) heaps.push({ section: 'blocked', group: order, heap: rest });
    return listHeaps(heaps, query, this.nowMs);
  }

  redrive(rules: QueueRules, max: number): number {
    this.dead?.promoteDue();
    const room = Math.min(max, rules.maxLength - this.messages.size);
    let moved = 0;
    for (; moved < room; moved++) {
      const letter = this.dead?.ready.pop();
      if (!letter) break;
      this.requeue(letter, rules);
    }
    if (moved > 0) this.consumers.wake();
    return moved;
  }

  reject({ maxDead }: QueueRules, id: string, reason: string): RejectResponse {
    const stored = this.messages.get(id);
    this.stuck = 0;
    this.deadLettered = '';
    if (stored) {
      // The message stays if the dead-letter queue is full, and its consumer must not be able to settle it.
      stored.fence = this.nextSequence();
      this.deadLetter(stored, encodeCause({ action: 'bury', reason }), { maxDead });
      if (this.ready.size > 0) this.consumers.wake();
    }
    return { stuck: this.stuck, deadLettered: decodeDeadLettered(this.deadLettered) };
  }

  retry(rules: QueueRules, id: string): RetryOutcome {
    const letter = this.dead?.available(id);
    if (!letter) return 'missing';
    if (this.messages.size >= rules.maxLength) return 'full';
    this.requeue(letter, rules);
    this.consumers.wake();
    return 'retried';
  }

  /** For a dead-letter queue. */
  list({ after, limit, maxBytes }: DeadLetterQuery): StoredDeadLetterPage {
    this.promoteDue();
    const from = Number(decodeCursor(after)?.place ?? -Infinity);
    const found = [...this.messages.values()]
      .filter(({ heap, place }) => heap === this.ready && place > from)
      .sort((a, b) => a.place - b.place);
    const page = withinBytes(found.slice(0, limit), maxBytes, ({ data }) => Buffer.byteLength(data));
    const last = page.length < found.length ? page.at(-1) : undefined;
    return deadLetterPage(
      page.map((stored) => this.deliveryOf(stored)),
      last && { place: String(last.place), id: last.id },
    );
  }

  /** For a dead-letter queue. */
  delete(id: string): boolean {
    const letter = this.available(id);
    if (letter) this.remove(letter);
    return letter !== undefined;
  }

  purge(max: number): number {
    this.expire();
    let removed = 0;
    while (removed < max) {
      const stored = this.ready.pop() ?? this.delayed.pop() ?? this.popBlocked();
      if (!stored) break;
      this.remove(stored);
      removed++;
    }
    return removed;
  }

  unsubscribe(waiting: WaitingConsumer): void {
    this.consumers.delete(waiting);
  }

  /** Deletes the expired dead letters of an abandoned queue, and returns whether nothing is left to remember. */
  sweep(): boolean {
    const { nowMs } = this;
    if (nowMs - this.usedAtMs < UNUSED_MS) return false;
    if (!this.dead && nowMs - this.usedAtMs >= ABANDONED_MS) this.promoteDue();
    for (const [id, { expiresAtMs }] of this.dedupeRecords)
      if (expiresAtMs <= nowMs) this.dedupeRecords.delete(id);
    return this.messages.size + this.dedupeRecords.size === 0 && !this.paused;
  }

  private get nowMs(): number {
    return this.clock.now();
  }

  /** The time in µs, made strictly increasing. It serves as push order and as fencing token. */
  private nextSequence(): number {
    return (this.lastSequence = Math.max(this.lastSequence + 1, Math.floor(this.nowMs * 1_000)));
  }

  private available(id: string): StoredMessage | undefined {
    this.promoteDue();
    const stored = this.messages.get(id);
    return stored?.heap === this.ready ? stored : undefined;
  }

  private popBlocked(): StoredMessage | undefined {
    for (const { rest } of this.keyGroups.values()) if (rest.size > 0) return rest.pop();
    return undefined;
  }

  private requeue(letter: StoredMessage, { newestFirst }: QueueRules): void {
    this.dead?.remove(letter);
    this.enqueue(
      this.add(
        { ...letter, expiresAtMs: Infinity, failure: '' },
        this.nextSequence() * (newestFirst ? -1 : 1),
      ),
    );
  }

  private execute(rules: QueueRules, request: ReceiveRequest, from: WaitingConsumer): ReceiveResponse {
    const { take, prefetch = 0, visibilityMs, waits, pollMs } = request;
    this.stuck = 0;
    this.deadLettered = '';
    const settled = request.settlements.map((settlement) => this.settle(settlement, rules));
    if (take + prefetch > 0) {
      this.promoteDue(rules);
      this.dead?.expire(rules.keepDeadMs);
    }
    const { taken, more } = this.takeReady(rules, request);
    let nextMs = more ? 0 : Infinity;
    if (waits && !more && taken.length < take) {
      nextMs = Math.max(0, Math.min(this.delayed.firstRank, this.inFlight.firstRank) - this.nowMs);
      this.consumers.add(from, this.nowMs + Math.min(nextMs, pollMs));
    } else if (this.ready.size > 0 && !this.paused) {
      this.consumers.wake();
    }
    if (taken.length > 0) this.consumers.wakeBefore(this.nowMs + visibilityMs);
    return {
      settled,
      taken,
      nextMs,
      more,
      stuck: this.stuck,
      deadLettered: decodeDeadLettered(this.deadLettered),
    };
  }

  private takeReady(
    rules: QueueRules,
    { take, prefetch = 0, visibilityMs, maxBytes = Infinity }: ReceiveRequest,
  ): Pick<ReceiveResponse, 'taken' | 'more'> {
    const taken: Delivery[] = [];
    let bytes = 0;
    while (taken.length < take + prefetch && !this.paused) {
      const stored = this.ready.pop();
      if (!stored) break;
      const isNew = stored.deliveries === 0 && !stored.afterTimeout;
      // Messages beyond `take` are prefetched and may wait for a handler, which only a new one without a TTL can afford.
      if (taken.length >= take && !(isNew && stored.expiresAtMs === Infinity)) {
        this.ready.put(stored, stored.place);
        break;
      }
      const isExpired = isNew && stored.expiresAtMs <= this.nowMs;
      // A message with a `failure` is already dead, but found the dead-letter queue full.
      if (this.dead && (isExpired || stored.failure !== '')) {
        this.deadLetter(stored, 'expired', rules);
        continue;
      }
      bytes += Buffer.byteLength(stored.data);
      if (bytes > maxBytes && taken.length > 0) {
        this.ready.put(stored, stored.place);
        return { taken, more: taken.length < take };
      }
      taken.push(this.deliver(stored, visibilityMs));
    }
    return { taken, more: false };
  }

  private deliver(stored: StoredMessage, visibilityMs: number): Delivery {
    stored.fence = this.nextSequence();
    stored.deliveries++;
    this.inFlight.put(stored, this.nowMs + visibilityMs);
    return this.deliveryOf(stored);
  }

  private deliveryOf({
    id,
    data,
    key,
    fence,
    deliveries,
    failure,
    place,
    afterTimeout,
  }: StoredMessage): Delivery {
    const death = decodeDeath(failure && `${Math.floor(pushedMs(place))},${failure}`, this.nowMs);
    return {
      id,
      key,
      fence: String(fence),
      deliveries,
      ...decodePayload(data),
      ...death,
      ...(afterTimeout && { afterTimeout }),
    };
  }

  private settle(settlement: Settlement, rules: QueueRules): boolean {
    const { action, id, fence, delayMs } = settlement;
    const stored = this.messages.get(id);
    if (!stored || stored.fence > Number(fence)) return false;
    if (action === 'ack') {
      this.remove(stored);
      return true;
    }
    if (action === 'return') stored.deliveries = Math.max(0, stored.deliveries - 1);
    else if (this.dead && (action === 'bury' || stored.deliveries >= rules.maxDeliveries)) {
      this.deadLetter(stored, encodeCause(settlement), rules);
      return true;
    } else stored.afterTimeout = false;
    // A settlement with an older fence is refused, so this keeps the delivery from being settled twice.
    stored.fence = this.nextSequence();
    if (action === 'nack' && delayMs > 0) {
      this.delayed.put(stored, this.nowMs + delayMs);
      this.consumers.wakeBefore(this.nowMs + delayMs);
    } else this.ready.put(stored, stored.place);
    return true;
  }

  private insert(message: NewMessage, newestFirst: boolean): PushReceipt {
    const { id, key, dedupe, delayMs, priority, ttlMs } = message;
    const first = dedupe && this.findDuplicate(dedupe.id);
    if (first !== undefined) return { id: first, duplicate: true };
    if (dedupe) this.dedupeRecords.set(dedupe.id, { id, expiresAtMs: this.nowMs + dedupe.ttlMs });
    const sequence = this.nextSequence();
    const dueUs = Math.max(sequence, Math.floor((this.nowMs + delayMs) * 1_000));
    const place = priority * PRIORITY + dueUs * (newestFirst ? -1 : 1);
    const data = encodePayload(message);
    const stored = this.add({ id, data, key, sequence, expiresAtMs: this.nowMs + ttlMs, failure: '' }, place);
    if (delayMs > 0) this.delayed.put(stored, this.nowMs + delayMs);
    else this.enqueue(stored);
    return { id, duplicate: false };
  }

  /** Returns the id of the message on record for this `dedupe.id`. */
  private findDuplicate(dedupeId: string): string | undefined {
    for (let checked = 0; checked < SWEEP_BATCH; checked++) {
      const { value, done } = this.sweeper.next();
      if (done) {
        this.sweeper = this.dedupeRecords.entries();
        break;
      }
      if (value[1].expiresAtMs <= this.nowMs) this.dedupeRecords.delete(value[0]);
    }
    const record = this.dedupeRecords.get(dedupeId);
    return record && record.expiresAtMs > this.nowMs ? record.id : undefined;
  }

  private add(
    message: Pick<StoredMessage, 'id' | 'data' | 'key' | 'sequence' | 'expiresAtMs' | 'failure'>,
    place: number,
  ): StoredMessage {
    // A redriven message keeps its id. It gets a new fence, so that a consumer from before cannot settle it.
    const stored = {
      ...message,
      place,
      fence: this.lastSequence,
      deliveries: 0,
      afterTimeout: false,
      heap: undefined,
      entry: 0,
    };
    this.messages.set(stored.id, stored);
    return stored;
  }

  /** Makes a message ready, or blocks it behind the others of its key. */
  private enqueue(stored: StoredMessage): void {
    const group = this.dead && stored.key !== '' ? this.keyGroups.get(stored.key) : undefined;
    if (group && group.head !== stored) {
      const { head, rest } = group;
      // A delayed message joins its key some time after it came due. If the head was pushed in between and has not been
      // delivered yet, the two change places.
      const isEarlier =
        (pushedMs(stored.place) - pushedMs(head.place) || stored.sequence - head.sequence) < 0;
      if (!isEarlier || head.deliveries > 0 || head.heap !== this.ready)
        return rest.put(stored, pushedMs(stored.place));
      rest.put(head, pushedMs(head.place));
      group.head = stored;
    }
    if (this.dead && stored.key !== '' && !group)
      this.keyGroups.set(stored.key, { head: stored, rest: new MessageHeap(), order: ++this.groupsCreated });
    this.ready.put(stored, stored.place);
  }

  /** Deletes a message and unblocks the next one of its key. */
  private remove(stored: StoredMessage): void {
    this.ready.remove(stored);
    this.messages.delete(stored.id);
    const group = this.keyGroups.get(stored.key);
    if (group?.head !== stored) return;
    const follower = group.rest.pop();
    if (follower) {
      group.head = follower;
      this.ready.put(follower, follower.place);
    } else this.keyGroups.delete(stored.key);
  }

  /** Without `keepDeadMs`, the recorded retention applies. */
  private deadLetter(
    stored: StoredMessage,
    cause: string,
    { maxDead, keepDeadMs }: Pick<QueueRules, 'maxDead'> & Partial<QueueRules>,
  ): void {
    const { dead, nowMs } = this;
    if (!dead) return;
    dead.expire(keepDeadMs);
    stored.failure ||= `${stored.deliveries},${cause}`;
    if (dead.messages.size >= maxDead) {
      this.stuck++;
      const isFirstOfKey = stored.key === '' || this.keyGroups.get(stored.key)?.head === stored;
      if (isFirstOfKey) this.inFlight.put(stored, nowMs + STUCK_MS);
      return;
    }
    this.remove(stored);
    this.deadLettered += `${stored.id},${stored.failure};`;
    const place = dead.nextSequence();
    const letter = dead.add({ ...stored, expiresAtMs: Infinity }, place);
    dead.ready.put(letter, place);
    dead.consumers.wake();
  }

  /** Deletes the dead letters whose retention has ended. */
  private expire(keepMs = this.keepMs): void {
    this.keepMs = keepMs;
    while (this.ready.size > 0 && pushedMs(this.ready.firstRank) < this.nowMs - keepMs) {
      const letter = this.ready.pop();
      if (letter) this.remove(letter);
    }
  }

  /** Enqueues due messages, and requeues or dead-letters expired deliveries. */
  private promoteDue(rules?: QueueRules): void {
    while (this.delayed.firstRank <= this.nowMs) {
      const stored = this.delayed.pop();
      if (stored) this.enqueue(stored);
    }
    while (this.inFlight.firstRank <= this.nowMs) {
      const stored = this.inFlight.pop();
      if (!stored) continue;
      if (this.dead && rules && (stored.deliveries >= rules.maxDeliveries || stored.failure !== '')) {
        this.deadLetter(stored, 'timeout', rules);
      } else {
        stored.afterTimeout = true;
        this.ready.put(stored, stored.place);
      }
    }
    this.expire();
  }
}

/** The distance of a place from the middle of its priority: the push time in µs, negated in a LIFO queue. */
function offsetOf(place: number): number {
  return place - PRIORITY * Math.round(place / PRIORITY);
}

function pushedMs(place: number): number {
  return Math.abs(offsetOf(place)) / 1_000;
}
