/** The in-memory document store for latches, barriers and counters. */
import { queueMicrotask } from '../../../common/async/native-scheduling.js';
import type { Clock } from '../../../common/time/clock.js';
import type { MemoryLink } from '../../../spi/server-link.js';
import type { TopicEmitter } from '../../topic-emitter.js';
import type { AtomicDocumentStore, Rule } from '../documents/atomic-document-store.js';

/** Notifications are never lost here, so polling only detects expiry. */
const POLL_MS = 1_000;
/** Documents checked for expiry per update, so that unused ones are deleted eventually. */
const SWEEP_BATCH = 2;

/** The state shared by all services on one memory server. */
class SharedDocuments {
  readonly listeners = new Map<string, TopicEmitter>();
  private readonly documents = new Map<string, { readonly state: object; readonly untilMs: number }>();
  /** Shared by all names. Starts at the wall-clock time, as on real servers, so that a restart repeats no id. */
  private lastId = BigInt(Date.now()) * 1_000n;
  private sweeper = this.documents.entries();
  private lastListenerId = 0;

  addListener(topics: TopicEmitter): string {
    const listenerId = String(++this.lastListenerId);
    this.listeners.set(listenerId, topics);
    return listenerId;
  }

  update<S extends object, T>(name: string, rule: Rule<S, T>, nowMs: number): T {
    this.sweep(nowMs);
    const found = this.documents.get(name);
    const state = found && found.untilMs > nowMs ? (found.state as S) : undefined;
    const { result, document, notify = [] } = rule(state, nowMs);
    if (document) this.documents.set(name, { state: document.state, untilMs: document.untilMs });
    if (document === null) this.documents.delete(name);
    for (const subscriber of notify) this.publish(subscriber);
    return result;
  }

  reserve(count: number): bigint {
    const first = this.lastId + 1n;
    this.lastId += BigInt(count);
    return first;
  }

  private publish(subscriber: string): void {
    const end = subscriber.indexOf('|');
    queueMicrotask(() =>
      this.listeners.get(subscriber.slice(0, end))?.receive(`${subscriber.slice(end + 1)} `),
    );
  }

  private sweep(nowMs: number): void {
    for (let checked = 0; checked < SWEEP_BATCH; checked++) {
      const { value, done } = this.sweeper.next();
      if (done) {
        this.sweeper = this.documents.entries();
        return;
      }
      const [name, { untilMs }] = value;
      if (untilMs <= nowMs) this.documents.delete(name);
    }
  }
}

export class MemoryDocumentStore implements AtomicDocumentStore {
  readonly pollMs = POLL_MS;
  readonly maxCount = Infinity;
  readonly losesResponses = false;
  private readonly shared: SharedDocuments;
  private readonly listenerId: string;
  private readonly clock: Clock;

  constructor(link: MemoryLink, topics: TopicEmitter) {
    this.clock = link.clock;
    this.shared = link.part('latches', () => new SharedDocuments());
    this.listenerId = this.shared.addListener(topics);
  }

  async change<S extends object, T>(_what: string, name: string, rule: Rule<S, T>): Promise<T> {
    return this.shared.update(name, rule, this.clock.now());
  }

  async reserve(_what: string, _name: string, count: number): Promise<{ readonly first: bigint }> {
    return { first: this.shared.reserve(count) };
  }

  subscriberOf(topic: string): string {
    return topic === '' ? '' : `${this.listenerId}|${topic}`;
  }

  close(): void {
    this.shared.listeners.delete(this.listenerId);
  }
}
