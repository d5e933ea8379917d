import { setTimeout as sleep } from 'node:timers/promises';
import { commandsSent } from '../command-count.js';
import { median } from '../stats.js';
import { instanceOf } from './instances.js';

export interface CyclesTerms {
  readonly contestant: string;
  readonly key: string;
  readonly times: number;
}

/** Acquires and releases a key so many times, one after the other; how long all of them took, in ms. */
export async function cycles({ contestant, key, times }: CyclesTerms): Promise<number> {
  const locks = await instanceOf(contestant);
  const startedAt = performance.now();
  for (let time = 0; time < times; time++) {
    const release = await locks.acquire(key);
    await release();
  }
  return performance.now() - startedAt;
}

/** Some tell of a release when most servers have done it, and others when all have: so long after it nothing is left to do. */
const REST_MS = 1;

/** The same, but each begins when nothing is left of the one before; how long each took to acquire the key, in ms. */
export async function acquisitions({ contestant, key, times }: CyclesTerms): Promise<number[]> {
  const locks = await instanceOf(contestant);
  const tookMs: number[] = [];
  for (let time = 0; time < times; time++) {
    await sleep(REST_MS);
    const startedAt = performance.now();
    const release = await locks.acquire(key);
    tookMs.push(performance.now() - startedAt);
    await release();
  }
  return tookMs;
}

export interface Pace {
  /** What half of the cycles took at most: a mean would tell how often the machine did something else meanwhile. */
  readonly typicalMs: number;
  /** Of that, until the key was acquired. */
  readonly acquiredMs: number;
  readonly calls: number;
}

export interface PaceTerms extends CyclesTerms {
  /** So many are taken in turn. Default 1. */
  readonly keys?: number;
}

/** The same, each cycle timed by itself. */
export async function pace({ contestant, key, times, keys = 1 }: PaceTerms): Promise<Pace> {
  const locks = await instanceOf(contestant);
  const callsBefore = commandsSent();
  const tookMs: number[] = [];
  const acquiredMs: number[] = [];
  let startedAt = performance.now();
  for (let time = 0; time < times; time++) {
    const release = await locks.acquire(keys === 1 ? key : `${key}-${time % keys}`);
    acquiredMs.push(performance.now() - startedAt);
    await release();
    const endedAt = performance.now();
    tookMs.push(endedAt - startedAt);
    startedAt = endedAt;
  }
  return { typicalMs: median(tookMs), acquiredMs: median(acquiredMs), calls: commandsSent() - callsBefore };
}
