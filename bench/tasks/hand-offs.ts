import { setTimeout as sleep } from 'node:timers/promises';
import { commandsSent } from '../meters/command-count.js';
import type { Release } from '../libraries/library.js';
import { collectGarbage } from '../meters/garbage.js';
import { monotonicMs } from '../meters/monotonic.js';
import { instanceOf } from './instances.js';

/** Time for the work that follows a handoff. */
const AFTERWARDS_MS = 5;

export interface HandOffTerms {
  readonly library: string;
  readonly key: string;
}

export interface HandOverTerms extends HandOffTerms {
  readonly afterMs: number;
}

const held = new Map<string, Release>();
const waiting = new Map<string, Promise<number>>();

/** Prepares the worker for a sample. */
export async function ready({ library }: { readonly library: string }): Promise<void> {
  await instanceOf(library);
  collectGarbage();
}

/** Acquires a free key. */
export async function take({ library, key }: HandOffTerms): Promise<void> {
  const locks = await instanceOf(library);
  held.set(key, await locks.acquire(key));
}

/** Starts waiting for a held key. */
export async function stand({ library, key }: HandOffTerms): Promise<void> {
  const locks = await instanceOf(library);
  const had = async (): Promise<number> => {
    const release = await locks.acquire(key);
    const hadAtMs = monotonicMs();
    await release();
    return hadAtMs;
  };
  waiting.set(key, had());
}

/** Releases the key and returns the monotonic time of that call. */
export async function handOver({ key, afterMs }: HandOverTerms): Promise<number> {
  await sleep(afterMs);
  const release = held.get(key);
  held.delete(key);
  const calledAtMs = monotonicMs();
  await release?.();
  // keeps this task's reply from competing with the waiter for CPU
  await sleep(AFTERWARDS_MS);
  return calledAtMs;
}

/** Returns the monotonic time at which the waiter acquired the key. */
export async function receive({ key }: HandOffTerms): Promise<number> {
  const hadAtMs = await waiting.get(key);
  waiting.delete(key);
  return hadAtMs ?? NaN;
}

/** How many commands this process has sent so far. */
export function sent(_terms: object): Promise<number> {
  return Promise.resolve(commandsSent());
}
