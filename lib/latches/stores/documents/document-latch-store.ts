import { createHash } from 'node:crypto';
import { requestExpired } from '../../../storage/deadlines/deadline.js';
import type {
  Arrival,
  LatchState,
  ReserveResult,
  BarrierStatus,
  LatchStore,
  AddResult,
} from '../../latch-store.js';
import { arrive, leave, reset } from './barrier-rules.js';
import type { AtomicDocumentStore, Rule } from './atomic-document-store.js';
import { add, remove, value } from './counter-rules.js';
import { countDown, readLatch, openLatch } from './latch-rules.js';

export const COUNTER_PREFIX = 'count:';
export const IDS_PREFIX = 'ids:';

/** Returns 96 bits of a hash, for IDs of which a document stores many. */
export function shortId(id: string): string {
  return createHash('sha256').update(id).digest('base64url').slice(0, 16);
}

const EXPIRED = Symbol('expired');

/**
 * Applies a rule, unless the document was read after the deadline. The document's version protects the write that follows
 * a timely read.
 */
export async function changeInTime<S, T>(
  rule: Rule<S, T>,
  notAfterMs: number | undefined,
  apply: <R>(rule: Rule<S, R>) => Promise<R>,
): Promise<T> {
  // A rule that threw would fail the others in its batch.
  const result = await apply<T | typeof EXPIRED>((state, nowMs) =>
    nowMs > (notAfterMs ?? Infinity) ? { result: EXPIRED } : rule(state, nowMs),
  );
  if (result === EXPIRED) throw requestExpired();
  return result;
}

/** Implements the latch store on atomic document updates, for every backend except Redis. */
export class DocumentLatchStore implements LatchStore {
  readonly pollMs: number;
  readonly maxCount: number;
  readonly batchesPerKey = true;

  constructor(private readonly documents: AtomicDocumentStore) {
    this.pollMs = documents.pollMs;
    this.maxCount = documents.maxCount;
  }

  openLatch(key: string, id: string, count: number, ttlMs: number): Promise<LatchState & { isNew: boolean }> {
    return this.documents.change('open the latch', `latch:${key}`, openLatch(id, count, ttlMs));
  }

  countDown(key: string, id: string, part: string, notAfterMs?: number): Promise<number | undefined> {
    const call = this.documents.losesResponses ? shortId(id) : '';
    const members = { parts: part === '' ? [] : [part], calls: [call] };
    return changeInTime(countDown(call, part), notAfterMs, (rule) =>
      this.documents.change('count down the latch', `latch:${key}`, rule, members),
    );
  }

  readLatch(key: string, topic: string): Promise<LatchState | undefined> {
    return this.documents.change(
      'read the latch',
      `latch:${key}`,
      readLatch(this.documents.subscriberOf(topic)),
      {
        parts: [],
        calls: [],
      },
    );
  }

  arrive(key: string, arrival: Arrival, topic: string): Promise<BarrierStatus> {
    const rule = arrive(arrival, this.documents.subscriberOf(topic));
    return this.documents.change('arrive at the barrier', `barrier:${key}`, rule);
  }

  leave(key: string, arrival: Arrival, breaksMs: number): Promise<BarrierStatus> {
    return this.documents.change('leave the barrier', `barrier:${key}`, leave(arrival, breaksMs));
  }

  reset(key: string, round: number): Promise<boolean> {
    return this.documents.change('reset the barrier', `barrier:${key}`, reset(round));
  }

  add(key: string, _id: string, by: bigint, fence: string): Promise<AddResult> {
    return this.documents.change('add to the counter', COUNTER_PREFIX + key, add(by, fence));
  }

  value(key: string): Promise<bigint> {
    return this.documents.change('read the counter', COUNTER_PREFIX + key, value());
  }

  remove(key: string, notAfterMs?: number): Promise<boolean> {
    return changeInTime(remove(), notAfterMs, (rule) =>
      this.documents.change('remove the counter', COUNTER_PREFIX + key, rule),
    );
  }

  reserve(key: string, count: number): Promise<ReserveResult> {
    return this.documents.reserve('reserve ids', IDS_PREFIX + key, count);
  }

  close(): void {
    this.documents.close();
  }
}
