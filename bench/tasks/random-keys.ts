import { setTimeout as sleep } from 'node:timers/promises';
import { monotonicMs } from '../meters/monotonic.js';
import { instanceOf } from './instances.js';

export interface RandomKeyTerms {
  readonly library: string;
  readonly prefix: string;
  /** The number of keys to choose from. */
  readonly keys: number;
  readonly callers: number;
  /** The time for which each lock is held. */
  readonly workMs: number;
  /** On the monotonic clock. */
  readonly startAtMs: number;
  readonly forMs: number;
}

export interface RandomKeyResult {
  /** The locks that were released within the time. */
  readonly completed: number;
  readonly waitsMs: readonly number[];
}

/** Lets concurrent callers lock a random key, work and release it, in a loop. */
export async function lockRandomKeys(terms: RandomKeyTerms): Promise<RandomKeyResult> {
  const { library, prefix, keys, callers, workMs, startAtMs, forMs } = terms;
  const locks = await instanceOf(library);
  await sleep(Math.max(0, startAtMs - monotonicMs()));
  const endAtMs = monotonicMs() + forMs;
  const waitsMs: number[] = [];
  let completed = 0;
  const caller = async (): Promise<void> => {
    while (monotonicMs() < endAtMs) {
      const key = Math.floor(Math.random() * keys);
      const askedAtMs = monotonicMs();
      const release = await locks.acquire(`${prefix}:${key}`);
      waitsMs.push(monotonicMs() - askedAtMs);
      if (workMs > 0) await sleep(workMs);
      if ((await release()) === false) throw new Error('A lock was lost before its release.');
      if (monotonicMs() < endAtMs) completed++;
    }
  };
  await Promise.all(Array.from({ length: callers }, caller));
  return { completed, waitsMs };
}
