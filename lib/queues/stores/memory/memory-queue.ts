import type { Clock } from '../../../common/clock.js';
import type {
  Arrival,
  Arrived,
  DeadLetterQuery,
  Delivery,
  Ending,
  Keeping,
  QueueCounts,
  QueueRules,
  RetryOutcome,
  Served,
  Service,
  StepMark,
  StoredDeadLetterPage,
} from '../../queue-store.js';
import {
  deadLetterPage,
  decodeCursor,
  decodeDeadLettered,
  decodeDeath,
  decodePayload,
  encodeCause,
  encodePayload,
  withinBytes,
} from '../../stored-format.js';
import { Ears, type Waiting } from './ears.js';
import { Shelf, type Kept } from './shelf.js';
import { Steps } from './steps.js';

/** Priorities are further apart than all times. */
const PRIORITY = 4e15;
/** So many of the marks of `dedupe` are looked through by each new one. */
const SWEPT = 3;
/** When a dead letter that there was no room for is tried again. */
const STUCK_MS = 10_000;

/** One queue in memory, and its rules as Redis has them in scripts. */
export class MemoryQueue {
  private readonly messages = new Map<string, Kept>();
  private readonly ready = new Shelf(({ place, sequence }) => Math.sign(offsetOf(place)) * sequence);
  private readonly delayed = new Shelf();
  private readonly flying = new Shelf();
  /** By key: the message whose turn it is, and those behind it. */
  private readonly lines = new Map<string, { head: Kept; readonly rest: Shelf }>();
  private readonly once = new Map<string, { readonly id: string; readonly endsMs: number }>();
  private sweeper = this.once.entries();
  private readonly ears: Ears;
  private readonly steps: Steps;
  private last = 0;
  private paused = false;
  private stuck = 0;
  private buried = '';
  /** The retention of a dead-letter queue, as its source queue recorded it. */
  private keepMs = Infinity;

  /** @param dead where its dead letters go; itself for a queue of dead letters */
  constructor(
    name: string,
    private readonly clock: Clock,
    private readonly dead?: MemoryQueue,
  ) {
    this.ears = new Ears(name, clock);
    this.steps = new Steps(clock);
  }

  push(
    mark: StepMark,
    { maxLength, newestFirst }: QueueRules,
    batches: readonly (readonly Arrival[])[],
  ): readonly (readonly Arrived[] | 'full')[] {
    return this.steps.once(mark, () => {
      const answers = batches.map((batch) => {
        const fresh = batch.filter(({ dedupe }) => !dedupe || this.earlier(dedupe.id) === undefined);
        if (fresh.length > 0 && this.messages.size + fresh.length > maxLength) return 'full';
        return batch.map((arrival) => this.arrive(arrival, newestFirst));
      });
      if (this.ready.size > 0) this.ears.wake();
      this.ears.remind(this.delayed.firstRank);
      return answers;
    });
  }

  serve(mark: StepMark, rules: QueueRules, service: Service, from: Waiting): Served {
    const served = this.steps.once(mark, () => this.serveNow(rules, service, from));
    const isOurs = ({ id, fence }: Delivery): boolean => this.messages.get(id)?.fence === Number(fence);
    return { ...served, taken: served.taken.filter(isOurs) };
  }

  keep({ id, fence, visibilityMs }: Keeping): boolean {
    const kept = this.messages.get(id);
    const goesOn = kept?.fence === Number(fence) && (kept.shelf === this.flying || kept.shelf === this.ready);
    if (!goesOn) return false;
    this.flying.put(kept, this.nowMs + visibilityMs);
    this.ears.remind(this.flying.firstRank);
    return true;
  }

  pause(paused: boolean): void {
    this.paused = paused;
    if (!paused) this.ears.wake();
  }

  count(): QueueCounts {
    (this.dead ?? this).expire();
    const [delayed, inFlight] = [this.delayed.size, this.flying.size];
    const waiting = this.messages.size - delayed - inFlight;
    const counts = {
      waiting,
      delayed,
      inFlight,
      dead: (this.dead ?? this).messages.size,
      paused: this.paused,
    };
    if (this.ready.size === 0) return counts;
    const { nowMs } = this;
    let oldestAgeMs = 0;
    for (const { shelf, place } of this.messages.values())
      if (shelf === this.ready) oldestAgeMs = Math.max(oldestAgeMs, nowMs - pushedMs(place));
    return { ...counts, oldestAgeMs };
  }

  redrive(rules: QueueRules, most: number): number {
    this.dead?.land();
    const room = Math.min(most, rules.maxLength - this.messages.size);
    let moved = 0;
    for (; moved < room; moved++) {
      const letter = this.dead?.ready.pop();
      if (!letter) break;
      this.requeue(letter, rules);
    }
    if (moved > 0) this.ears.wake();
    return moved;
  }

  retry(rules: QueueRules, id: string): RetryOutcome {
    const letter = this.dead?.available(id);
    if (!letter) return 'missing';
    if (this.messages.size >= rules.maxLength) return 'full';
    this.requeue(letter, rules);
    this.ears.wake();
    return 'retried';
  }

  /** For a dead-letter queue. */
  list({ after, limit, maxBytes }: DeadLetterQuery): StoredDeadLetterPage {
    this.land();
    const from = Number(decodeCursor(after)?.place ?? -Infinity);
    const found = [...this.messages.values()]
      .filter(({ shelf, place }) => shelf === this.ready && place > from)
      .sort((a, b) => a.place - b.place);
    const page = withinBytes(found.slice(0, limit), maxBytes, ({ data }) => Buffer.byteLength(data));
    const last = page.length < found.length ? page.at(-1) : undefined;
    return deadLetterPage(
      page.map((kept) => this.deliveryOf(kept)),
      last && { place: String(last.place), id: last.id },
    );
  }

  /** For a dead-letter queue. */
  delete(id: string): boolean {
    const letter = this.available(id);
    if (letter) this.remove(letter);
    return letter !== undefined;
  }

  purge(most: number): number {
    this.expire();
    let removed = 0;
    while (removed < most) {
      const kept = this.ready.pop() ?? this.delayed.pop() ?? this.popBehind();
      if (!kept) break;
      this.remove(kept);
      removed++;
    }
    return removed;
  }

  forget(waiting: Waiting): void {
    this.ears.forget(waiting);
  }

  private get nowMs(): number {
    return this.clock.now();
  }

  private next(): number {
    return (this.last = Math.max(this.last + 1, Math.floor(this.nowMs * 1_000)));
  }

  private available(id: string): Kept | undefined {
    this.land();
    const kept = this.messages.get(id);
    return kept?.shelf === this.ready ? kept : undefined;
  }

  private popBehind(): Kept | undefined {
    for (const { rest } of this.lines.values()) if (rest.size > 0) return rest.pop();
    return undefined;
  }

  private requeue(letter: Kept, { newestFirst }: QueueRules): void {
    this.dead?.remove(letter);
    this.enter(this.add({ ...letter, endsMs: Infinity, failure: '' }, this.next() * (newestFirst ? -1 : 1)));
  }

  private serveNow(rules: QueueRules, service: Service, from: Waiting): Served {
    const { take, visibilityMs, waits, lookMs } = service;
    this.stuck = 0;
    this.buried = '';
    const ended = service.endings.map((ending) => this.finish(ending, rules));
    if (take > 0) {
      this.land(rules);
      this.dead?.expire(rules.keepDeadMs);
    }
    const { taken, more } = this.receive(rules, service);
    let nextMs = more ? 0 : Infinity;
    if (waits && !more && taken.length < take) {
      nextMs = Math.max(0, Math.min(this.delayed.firstRank, this.flying.firstRank) - this.nowMs);
      this.ears.listen(from, this.nowMs + Math.min(nextMs, lookMs));
    } else if (this.ready.size > 0 && !this.paused) {
      this.ears.wake();
    }
    if (taken.length > 0) this.ears.remind(this.nowMs + visibilityMs);
    return { ended, taken, nextMs, more, stuck: this.stuck, deadLettered: decodeDeadLettered(this.buried) };
  }

  private receive(
    rules: QueueRules,
    { take, visibilityMs, maxBytes = Infinity }: Service,
  ): Pick<Served, 'taken' | 'more'> {
    const taken: Delivery[] = [];
    let bytes = 0;
    while (taken.length < take && !this.paused) {
      const kept = this.ready.pop();
      if (!kept) break;
      const isExpired = kept.deliveries === 0 && !kept.afterTimeout && kept.endsMs <= this.nowMs;
      if (this.dead && (isExpired || kept.failure !== '')) {
        this.bury(kept, 'expired', rules);
        continue;
      }
      bytes += Buffer.byteLength(kept.data);
      if (bytes > maxBytes && taken.length > 0) {
        this.ready.put(kept, kept.place);
        return { taken, more: true };
      }
      taken.push(this.deliver(kept, visibilityMs));
    }
    return { taken, more: false };
  }

  private deliver(kept: Kept, visibilityMs: number): Delivery {
    kept.fence = this.next();
    kept.deliveries++;
    this.flying.put(kept, this.nowMs + visibilityMs);
    return this.deliveryOf(kept);
  }

  private deliveryOf({ id, data, key, fence, deliveries, failure, place, afterTimeout }: Kept): Delivery {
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

  private finish(ending: Ending, rules: QueueRules): boolean {
    const { how, id, fence, delayMs } = ending;
    const kept = this.messages.get(id);
    if (!kept || kept.fence > Number(fence)) return false;
    if (how === 'ack') {
      this.remove(kept);
      return true;
    }
    if (how === 'return') kept.deliveries = Math.max(0, kept.deliveries - 1);
    else if (this.dead && (how === 'bury' || kept.deliveries >= rules.maxDeliveries)) {
      this.bury(kept, encodeCause(ending), rules);
      return true;
    } else kept.afterTimeout = false;
    // so that nothing more comes of this delivery
    kept.fence = this.next();
    if (how === 'nack' && delayMs > 0) {
      this.delayed.put(kept, this.nowMs + delayMs);
      this.ears.remind(this.nowMs + delayMs);
    } else this.ready.put(kept, kept.place);
    return true;
  }

  private arrive(arrival: Arrival, newestFirst: boolean): Arrived {
    const { id, key, dedupe, delayMs, priority, ttlMs } = arrival;
    const first = dedupe && this.earlier(dedupe.id);
    if (first !== undefined) return { id: first, duplicate: true };
    if (dedupe) this.once.set(dedupe.id, { id, endsMs: this.nowMs + dedupe.ttlMs });
    const sequence = this.next();
    const comes = Math.max(sequence, Math.floor((this.nowMs + delayMs) * 1_000));
    const place = priority * PRIORITY + comes * (newestFirst ? -1 : 1);
    const data = encodePayload(arrival);
    const kept = this.add({ id, data, key, sequence, endsMs: this.nowMs + ttlMs, failure: '' }, place);
    if (delayMs > 0) this.delayed.put(kept, this.nowMs + delayMs);
    else this.enter(kept);
    return { id, duplicate: false };
  }

  /** The message that was pushed with the same `dedupe.id`, if that is remembered. */
  private earlier(once: string): string | undefined {
    for (let looked = 0; looked < SWEPT; looked++) {
      const { value, done } = this.sweeper.next();
      if (done) {
        this.sweeper = this.once.entries();
        break;
      }
      if (value[1].endsMs <= this.nowMs) this.once.delete(value[0]);
    }
    const mark = this.once.get(once);
    return mark && mark.endsMs > this.nowMs ? mark.id : undefined;
  }

  private add(
    message: Pick<Kept, 'id' | 'data' | 'key' | 'sequence' | 'endsMs' | 'failure'>,
    place: number,
  ): Kept {
    // with a new fence, so that a consumer from before a redrive cannot settle it
    const kept = {
      ...message,
      place,
      fence: this.last,
      deliveries: 0,
      afterTimeout: false,
      shelf: undefined,
      entry: 0,
    };
    this.messages.set(kept.id, kept);
    return kept;
  }

  /** Lets a message be taken, or puts it behind the others of its key. */
  private enter(kept: Kept): void {
    const line = this.dead && kept.key !== '' ? this.lines.get(kept.key) : undefined;
    if (line && line.head !== kept) {
      const { head, rest } = line;
      // an undelivered message that was pushed after this one came due yields to it
      const isEarlier = (pushedMs(kept.place) - pushedMs(head.place) || kept.sequence - head.sequence) < 0;
      if (!isEarlier || head.deliveries > 0 || head.shelf !== this.ready)
        return rest.put(kept, pushedMs(kept.place));
      rest.put(head, pushedMs(head.place));
      line.head = kept;
    }
    if (this.dead && kept.key !== '' && !line) this.lines.set(kept.key, { head: kept, rest: new Shelf() });
    this.ready.put(kept, kept.place);
  }

  /** It has left the queue, and the next one of its key may go. */
  private remove(kept: Kept): void {
    this.ready.take(kept);
    this.messages.delete(kept.id);
    const line = this.lines.get(kept.key);
    if (line?.head !== kept) return;
    const follower = line.rest.pop();
    if (follower) {
      line.head = follower;
      this.ready.put(follower, follower.place);
    } else this.lines.delete(kept.key);
  }

  private bury(kept: Kept, cause: string, { maxDead, keepDeadMs }: QueueRules): void {
    const { dead, nowMs } = this;
    if (!dead) return;
    dead.expire(keepDeadMs);
    kept.failure ||= `${kept.deliveries},${cause}`;
    if (dead.messages.size >= maxDead) {
      this.stuck++;
      return this.flying.put(kept, nowMs + STUCK_MS);
    }
    this.remove(kept);
    this.buried += `${kept.id},${kept.failure};`;
    const place = dead.next();
    const letter = dead.add({ ...kept, endsMs: Infinity }, place);
    dead.ready.put(letter, place);
    dead.ears.wake();
  }

  /** Deletes the dead letters whose retention has ended. */
  private expire(keepMs = this.keepMs): void {
    this.keepMs = keepMs;
    while (this.ready.size > 0 && pushedMs(this.ready.firstRank) < this.nowMs - keepMs) {
      const letter = this.ready.pop();
      if (letter) this.remove(letter);
    }
  }

  /** What is delayed and due comes in; what nobody answered for in time comes back, or is a dead letter. */
  private land(rules?: QueueRules): void {
    while (this.delayed.firstRank <= this.nowMs) {
      const kept = this.delayed.pop();
      if (kept) this.enter(kept);
    }
    while (this.flying.firstRank <= this.nowMs) {
      const kept = this.flying.pop();
      if (!kept) continue;
      kept.afterTimeout = true;
      if (this.dead && rules && (kept.deliveries >= rules.maxDeliveries || kept.failure !== ''))
        this.bury(kept, 'timeout', rules);
      else this.ready.put(kept, kept.place);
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
