/** Latch operations as updates of a stored document. */
import type { LatchState } from '../../latch-store.js';
import type { Change, Rule } from './atomic-document-store.js';
import { subscribe, activeSubscribers, type Subscribers } from './subscribers.js';

const REQUEST_ID_TTL_MS = 60_000;
/** An upper bound for one entry each in `parts` and `calls`, with hashed IDs. */
const BYTES_PER_COUNT = 64;

/** The stored format; mirrors `redis/prelude.lua`. */
interface Latch {
  count: number;
  left: number;
  opener: string;
  /** The expiry of the latch. */
  untilMs: number;
  parts: Record<string, 1>;
  /** Request ID → time of the count. Outlives the latch, so that a retry cannot count down its successor. */
  calls: Record<string, number>;
  ears: Subscribers;
}

export function openLatch(
  id: string,
  count: number,
  ttlMs: number,
): Rule<Latch, LatchState & { isNew: boolean }> {
  return (latch, nowMs) => {
    const { calls = {}, ears = {}, ...rest }: Partial<Latch> = latch ?? {};
    if (isOpen(latch, nowMs))
      return { result: { count: latch.count, left: latch.left, isNew: latch.opener === id } };
    const recent = Object.entries(calls).filter(([, atMs]) => atMs > nowMs - REQUEST_ID_TTL_MS);
    const opened = {
      count,
      left: count,
      opener: id,
      untilMs: nowMs + ttlMs,
      parts: {},
      calls: Object.fromEntries(recent),
      ears,
    };
    return save({ ...rest, ...opened }, { count, left: count, isNew: true }, nowMs);
  };
}

/** @param id '' if requests are never repeated */
export function countDown(id: string, part: string): Rule<Latch, number | undefined> {
  return (latch, nowMs) => {
    if (latch?.calls[id] !== undefined) return { result: latch.left };
    if (!isOpen(latch, nowMs)) return { result: undefined };
    if (latch.left === 0 || latch.parts[part]) return { result: latch.left };
    if (part !== '') latch.parts[part] = 1;
    // a retry of a named count is recognized by its name, unless the latch expires first
    const needsId = part === '' || latch.untilMs < nowMs + REQUEST_ID_TTL_MS;
    if (id !== '' && needsId) latch.calls[id] = Math.ceil(nowMs);
    latch.left--;
    return save(latch, latch.left, nowMs);
  };
}

export function readLatch(subscriber: string): Rule<Latch, LatchState | undefined> {
  return (latch, nowMs) => {
    if (!isOpen(latch, nowMs)) return { result: undefined };
    const result = { count: latch.count, left: latch.left };
    return latch.left > 0 && subscribe(latch, subscriber, nowMs) ? save(latch, result, nowMs) : { result };
  };
}

function isOpen(latch: Latch | undefined, nowMs: number): latch is Latch {
  return latch !== undefined && latch.untilMs > nowMs;
}

function save<T>(latch: Latch, result: T, nowMs: number): Change<T> {
  const untilMs = latch.untilMs + REQUEST_ID_TTL_MS;
  const document = { state: latch, untilMs, reservedBytes: latch.left * BYTES_PER_COUNT };
  return { result, document, ...(latch.left === 0 && { notify: activeSubscribers(latch.ears, nowMs) }) };
}
