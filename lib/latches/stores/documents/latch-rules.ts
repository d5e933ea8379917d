import type { LatchState } from '../../steps.js';
import type { Change, Rule } from './cells.js';
import { hear, hearing, type Ears } from './ears.js';

const REMEMBERED_MS = 60_000;

/** As in `redis/time.lua`. */
interface Latch {
  count: number;
  left: number;
  opener: string;
  /** Behind that it is not open any more. */
  untilMs: number;
  parts: Record<string, 1>;
  /** Request ID → time of the count. Outlives the latch, so that a retry cannot count down its successor. */
  calls: Record<string, number>;
  ears: Ears;
}

export function openLatch(
  id: string,
  count: number,
  ttlMs: number,
): Rule<Latch, LatchState & { isNew: boolean }> {
  return (latch, nowMs) => {
    const { calls = {}, ears = {}, ...rest }: Partial<Latch> = latch ?? {};
    if (isOpen(latch, nowMs))
      return { answer: { count: latch.count, left: latch.left, isNew: latch.opener === id } };
    const recent = Object.entries(calls).filter(([, atMs]) => atMs > nowMs - REMEMBERED_MS);
    const opened = {
      count,
      left: count,
      opener: id,
      untilMs: nowMs + ttlMs,
      parts: {},
      calls: Object.fromEntries(recent),
      ears,
    };
    return kept({ ...rest, ...opened }, { count, left: count, isNew: true });
  };
}

/** @param id '' where no step is ever repeated */
export function countDown(id: string, part: string): Rule<Latch, number | undefined> {
  return (latch, nowMs) => {
    if (latch?.calls[id] !== undefined) return { answer: latch.left };
    if (!isOpen(latch, nowMs)) return { answer: undefined };
    if (latch.left === 0 || latch.parts[part]) return { answer: latch.left };
    if (part !== '') latch.parts[part] = 1;
    // a retry of a named count is recognized by its name, unless the latch expires first
    const needsId = part === '' || latch.untilMs < nowMs + REMEMBERED_MS;
    if (id !== '' && needsId) latch.calls[id] = Math.ceil(nowMs);
    latch.left--;
    const tells = latch.left === 0 ? hearing(latch.ears, nowMs) : [];
    return { ...kept(latch, latch.left), tells };
  };
}

export function lookAtLatch(ear: string): Rule<Latch, LatchState | undefined> {
  return (latch, nowMs) => {
    if (!isOpen(latch, nowMs)) return { answer: undefined };
    const answer = { count: latch.count, left: latch.left };
    return latch.left > 0 && hear(latch, ear, nowMs) ? kept(latch, answer) : { answer };
  };
}

function isOpen(latch: Latch | undefined, nowMs: number): latch is Latch {
  return latch !== undefined && latch.untilMs > nowMs;
}

function kept<T>(latch: Latch, answer: T): Change<T> {
  return { answer, cell: { state: latch, untilMs: latch.untilMs + REMEMBERED_MS } };
}
