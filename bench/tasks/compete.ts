import { setTimeout as sleep } from 'node:timers/promises';
import { commandsSent } from '../meters/command-count.js';
import { monotonicMs } from '../meters/monotonic.js';
import { instanceOf } from './instances.js';

/** Time for the last waiters to poll again. */
const GRACE_MS = 2_000;

export interface CompeteTerms {
  readonly library: string;
  readonly key: string;
  /** On the monotonic clock. */
  readonly startAtMs: number;
  readonly forMs: number;
  /** Default: one. */
  readonly callers?: number;
}

export interface Competition {
  readonly acquisitions: number;
  readonly calls: number;
  readonly longestWaitMs: number;
  /** Whether all waiters have finished. */
  readonly settled: boolean;
}

/** Acquires and releases one key in a loop for the given time. */
export async function compete(terms: CompeteTerms): Promise<Competition> {
  const { library, key, startAtMs, forMs, callers = 1 } = terms;
  const locks = await instanceOf(library);
  await sleep(Math.max(0, startAtMs - monotonicMs()));
  const callsBefore = commandsSent();
  const endAtMs = startAtMs + forMs;
  let acquisitions = 0;
  let longestWaitMs = 0;
  const run = async (): Promise<void> => {
    while (monotonicMs() < endAtMs) {
      const askedAtMs = monotonicMs();
      const release = await locks.acquire(key);
      longestWaitMs = Math.max(longestWaitMs, monotonicMs() - askedAtMs);
      if (monotonicMs() < endAtMs) acquisitions++;
      await release();
    }
  };
  const all = Promise.all(Array.from({ length: callers }, run)).then(() => true);
  const limit = new AbortController();
  const settled = await Promise.race([all, sleep(forMs + GRACE_MS, false, { signal: limit.signal })]);
  limit.abort();
  return { acquisitions, calls: commandsSent() - callsBefore, longestWaitMs, settled };
}
