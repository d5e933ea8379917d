import type { Reserved, Sum } from '../../steps.js';
import type { Rule } from './cells.js';

/** In digits, which JSON can keep. */
interface Counter {
  readonly value: string;
  /** The highest that was seen; '' for none. */
  readonly fence: string;
}

export function add(by: bigint, fence: string): Rule<Counter, Sum> {
  return (counter = { value: '0', fence: '' }) => {
    const newest = counter.fence;
    if (fence !== '' && newest !== '' && BigInt(fence) < BigInt(newest))
      return { answer: { refused: BigInt(newest) } };
    const value = BigInt(counter.value) + by;
    const state: Counter = { ...counter, value: String(value), fence: fence || newest };
    return { answer: { value }, cell: { state, untilMs: Infinity } };
  };
}

export function value(): Rule<Counter, bigint> {
  return (counter) => ({ answer: BigInt(counter?.value ?? 0) });
}

export function remove(): Rule<Counter, boolean> {
  return (counter) => ({ answer: counter !== undefined, ...(counter && { cell: null }) });
}

/** Ids are never further ahead of the time than that. */
const AHEAD_US = 10_000;
const IDLE_MS = 604_800_000;

/** The steps of `redis/reserve.lua`. */
export function reserve(count: number): Rule<{ readonly last: number }, Reserved> {
  return (ids, nowMs) => {
    const nowUs = Math.floor(nowMs * 1_000);
    const keep = (last: number, answer: Reserved): ReturnType<ReturnType<typeof reserve>> => ({
      answer,
      cell: { state: { ...ids, last }, untilMs: nowMs + IDLE_MS },
    });
    if (!ids) return keep(nowUs + AHEAD_US, { waitMs: count / 1_000 });
    const first = Math.max(ids.last + 1, nowUs);
    const last = first + count - 1;
    const tooFarUs = last - nowUs - AHEAD_US;
    if (tooFarUs > 0 && ids.last <= nowUs + AHEAD_US) return { answer: { waitMs: tooFarUs / 1_000 } };
    return keep(last, { first: BigInt(first) });
  };
}
