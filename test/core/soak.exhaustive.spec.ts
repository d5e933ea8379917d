import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import { expect, it } from '@jest/globals';
import { memory, MemoryServer } from '../../lib/backends/memory/index.js';
import { Locks } from '../../lib/core/locks.js';
import { ManualClock } from '../../lib/testing/manual-clock.js';

const ROUNDS = 20_000;
/** Long enough for the server to drop its one-minute tombstones. */
const FORGOTTEN_MS = 120_000;
/** The smallest leak per round to detect. A map entry or a listener is larger. */
const LEAK_BYTES = 40;

setFlagsFromString('--expose-gc');
const collectGarbage = runInNewContext('gc') as () => void;

/** Measures the heap after temporary state has expired. */
async function heapInUse(clock: ManualClock): Promise<number> {
  await clock.advance(FORGOTTEN_MS);
  collectGarbage();
  return process.memoryUsage().heapUsed;
}

/** Exercises every outcome of an acquisition on a new key. */
async function round(locks: Locks, nth: number): Promise<void> {
  const key = `k${nth}`;
  const lease = await locks.acquire(key);
  const abort = new AbortController();
  const aborted = locks.acquire(key, { signal: abort.signal }).catch(() => undefined);
  const next = locks.using(key, { wait: '1m' }, ({ signal }) => signal.aborted);
  expect(await locks.tryAcquire(key)).toBeNull();
  abort.abort();
  await aborted;
  await lease.release();
  await next;
}

it('granted, busy, awaited and aborted acquisitions leak no memory', async () => {
  const clock = new ManualClock();
  const locks = new Locks(memory({ server: new MemoryServer({ clock }) }), { clock });
  for (let nth = 0; nth < ROUNDS; nth++) await round(locks, nth);
  const before = await heapInUse(clock);
  for (let nth = 0; nth < ROUNDS; nth++) await round(locks, ROUNDS + nth);
  expect(((await heapInUse(clock)) - before) / ROUNDS).toBeLessThan(LEAK_BYTES);
  await locks.stop();
});
