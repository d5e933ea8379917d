import { evictOldest } from '../../../common/collections/evict-oldest.js';
import type { AddResult, Arrival, BarrierStatus } from '../../latch-store.js';
import { COUNTER_PREFIX, DocumentLatchStore, shortId } from '../documents/document-latch-store.js';
import type { WatchTopic } from '../../topic-emitter.js';
import type { CollectionDocumentStore } from './collection-document-store.js';
import { ServerSideCounters } from './server-side-counters.js';

/** Forgetting an acknowledgement is harmless: the result then expires. */
const MAX_ACKNOWLEDGED_BARRIERS = 1_000;

/**
 * Keeps documents small for servers that limit their size or store every version: hashes IDs to a fixed length, and
 * deletes barrier results once their parties have received them.
 */
export class CompactLatchStore extends DocumentLatchStore {
  /** Each party's heartbeat rewrites the list of all parties. */
  readonly maxParties = 100;
  /** Barrier key → parties whose results the next local arrival deletes. */
  private readonly acknowledged = new Map<string, string[]>();
  readonly watch: WatchTopic;
  readonly batchesPolls = true;
  private readonly counters: ServerSideCounters | undefined;

  constructor(documents: CollectionDocumentStore) {
    super(documents);
    this.watch = documents.watch;
    this.counters =
      documents.counterCollection &&
      new ServerSideCounters(documents.counterCollection, documents, documents.timeout);
  }

  override add(key: string, id: string, by: bigint, fence: string): Promise<AddResult> {
    return this.counters?.add(COUNTER_PREFIX + key, by, fence) ?? super.add(key, id, by, fence);
  }

  override value(key: string): Promise<bigint> {
    return this.counters?.value(COUNTER_PREFIX + key) ?? super.value(key);
  }

  override remove(key: string, notAfterMs?: number): Promise<boolean> {
    return this.counters?.remove(COUNTER_PREFIX + key, notAfterMs) ?? super.remove(key, notAfterMs);
  }

  override countDown(
    key: string,
    id: string,
    part: string,
    notAfterMs?: number,
  ): Promise<number | undefined> {
    return super.countDown(key, id, part === '' ? '' : shortId(part), notAfterMs);
  }

  override arrive(key: string, arrival: Arrival, topic: string): Promise<BarrierStatus> {
    // Later polls of a party usually write nothing.
    const acknowledged = arrival.round === 0 ? this.acknowledged.get(key) : undefined;
    if (acknowledged) this.acknowledged.delete(key);
    return super.arrive(key, { ...arrival, id: shortId(arrival.id), acknowledged }, topic);
  }

  override leave(key: string, arrival: Arrival, breaksMs: number): Promise<BarrierStatus> {
    return super.leave(key, { ...arrival, id: shortId(arrival.id) }, breaksMs);
  }

  acknowledge(key: string, id: string): void {
    const ids = this.acknowledged.get(key) ?? [];
    ids.push(shortId(id));
    this.acknowledged.set(key, ids);
    evictOldest(this.acknowledged, MAX_ACKNOWLEDGED_BARRIERS);
  }
}
