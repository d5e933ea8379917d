/** Updates latch, barrier and counter documents atomically in MongoDB, ZooKeeper or etcd. */
import type { CallerTimeout } from '../../../common/async/batcher.js';
import { pause, settledWithin } from '../../../common/time/timeouts.js';
import { ExpiringCollection } from '../../../storage/documents/expiring-collection.js';
import { COUNTER_COLLECTION, type CounterCollection } from '../../../spi/counter-collection.js';
import type { DocumentLink } from '../../../spi/document-link.js';
import type { ReserveResult } from '../../latch-store.js';
import type { TopicEmitter, WatchTopic } from '../../topic-emitter.js';
import type { AtomicDocumentStore, Rule } from '../documents/atomic-document-store.js';
import { reserve } from '../documents/counter-rules.js';
import { COUNTER_PREFIX, IDS_PREFIX } from '../documents/document-latch-store.js';
import { OptimisticUpdater, type LoadedDocument } from '../documents/optimistic-updater.js';
import { BatchReader } from './batch-reader.js';
import { ContentionPacer } from './contention-pacer.js';

/** With notifications, polling only covers lost ones. */
const POLL_MS = 1_000;
const POLL_WITHOUT_WATCH_MS = 250;
const WAKE_UP_TTL_MS = 60_000;
const DRAIN_TIMEOUT_MS = 1_000;

/**
 * Waiters watch an empty wake-up document that is written only when they are released. If they watched the state
 * itself, every count or arrival would make every waiting process read it.
 */
export class CollectionDocumentStore implements AtomicDocumentStore {
  readonly pollMs: number;
  readonly watch: WatchTopic;
  readonly counterCollection: CounterCollection | undefined;
  private isClosed = false;
  readonly losesResponses = true;
  /** Each count rewrites the document, and etcd keeps every version: up to 27 MB for a latch of this size. */
  readonly maxCount = 1_000;
  private readonly expiring: ExpiringCollection;
  /** Counters never expire, so they are kept out of the collection that is swept. */
  private readonly counters: ExpiringCollection;
  private readonly reader: BatchReader;
  private readonly updater: OptimisticUpdater;
  private readonly pacer: ContentionPacer;
  private readonly canWatch: boolean;
  private readonly inFlight = new Set<Promise<unknown>>();

  constructor(
    link: DocumentLink,
    readonly timeout: CallerTimeout,
    private readonly topics: TopicEmitter,
    onSweepError: (error: unknown) => void,
  ) {
    const { clock } = timeout;
    const collection = link.collection('latches-1');
    this.expiring = new ExpiringCollection(collection, clock, onSweepError);
    this.counters = new ExpiringCollection(link.collection(COUNTER_COLLECTION), clock, onSweepError);
    this.counterCollection = link.counterCollection?.();
    this.reader = new BatchReader(this.expiring);
    this.updater = new OptimisticUpdater(timeout, (what, name) =>
      isPaced(name) ? this.loadPaced(what, name) : this.load(what, name),
    );
    this.pacer = new ContentionPacer(clock);
    const watch = collection.watch?.bind(collection);
    this.canWatch = watch !== undefined;
    this.pollMs = watch ? POLL_MS : POLL_WITHOUT_WATCH_MS;
    // A topic is the name of its document.
    this.watch = (topic, onChange) => (this.isClosed ? undefined : watch?.(wakeUpName(topic), onChange));
  }

  change<S extends object, T>(what: string, name: string, rule: Rule<S, T>): Promise<T> {
    return this.track(this.updater.change(what, name, rule));
  }

  reserve(what: string, name: string, count: number): Promise<ReserveResult> {
    return this.change(what, name, reserve(count));
  }

  /** Waiters do not register in the document, so waiting writes nothing. */
  subscriberOf(): string {
    return '';
  }

  close(): void {
    this.isClosed = true;
  }

  /** Lets background departures, wake-ups and sweeps finish before the connection closes. Bounded; never rejects. */
  async drain(): Promise<void> {
    await Promise.all([
      settledWithin(this.timeout.clock, DRAIN_TIMEOUT_MS, Promise.allSettled(this.inFlight)),
      this.expiring.close(),
    ]);
  }

  private track<T>(work: Promise<T>): Promise<T> {
    this.inFlight.add(work);
    return work.finally(() => this.inFlight.delete(work));
  }

  private async loadPaced(what: string, name: string): Promise<LoadedDocument> {
    const { pacer } = this;
    const { clock } = this.timeout;
    const delayMs = pacer.delayMs(name);
    if (delayMs > 0) await pause(clock, delayMs);
    const startedAtMs = clock.now();
    const loaded = await this.load(what, name);
    return {
      ...loaded,
      commit: async (document, notify) => {
        const isWritten = await loaded.commit(document, notify);
        if (isWritten) pacer.onWritten(name);
        else pacer.onConflict(name, clock.now() - startedAtMs);
        return isWritten;
      },
    };
  }

  private async load(what: string, name: string): Promise<LoadedDocument> {
    const isCounter = name.startsWith(COUNTER_PREFIX);
    const collection = isCounter ? this.counters : this.expiring;
    const { nowMs, documents } = await (isCounter ? collection.read([{ name }]) : this.reader.read(name));
    const { text, version } = documents[0] ?? {};
    return {
      // Fractions would lengthen every stored time.
      nowMs: Math.floor(nowMs),
      state: text === undefined ? undefined : (JSON.parse(text) as object),
      commit: async (document, notify) => {
        if (!document && version === undefined) return true;
        const content = document && { ...document, text: JSON.stringify(document.state) };
        if ((await collection.compareAndSet(what, name, version, content)) === undefined) return false;
        // Waiters also poll, so a failure only delays them.
        if (notify) this.track(this.wakeWaiters(name)).catch(() => undefined);
        return true;
      },
    };
  }

  private async wakeWaiters(topic: string): Promise<void> {
    this.topics.emit(topic);
    if (!this.canWatch) return;
    const name = wakeUpName(topic);
    const { nowMs, documents } = await this.expiring.read([{ name }]);
    // A conflict needs no retry: the other write woke the waiters.
    const content = { text: '', untilMs: nowMs + WAKE_UP_TTL_MS };
    await this.expiring.compareAndSet('notify waiters', name, documents[0]?.version, content);
  }
}

/** Latches and barriers need no pacing: their contention ends by itself, and their requests are retried. */
function isPaced(name: string): boolean {
  return name.startsWith(COUNTER_PREFIX) || name.startsWith(IDS_PREFIX);
}

function wakeUpName(topic: string): string {
  return `wake:${topic}`;
}
