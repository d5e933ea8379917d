/** The order and concurrency of readers and permit holders of one process, on a link that reorders requests. */
import { describe, expect, it } from '@jest/globals';
import { LockTimeoutError } from '../../lib/common/errors/errors.js';
import type { LockOptions } from '../../lib/core/input/options.js';
import { BackendError } from '../../lib/spi/backend-error.js';
import { isGrant, type Claim, type Grant, type PendingClaim } from '../../lib/spi/lock-backend.js';
import { Random } from '../models/simulator/random.js';
import { changed, count, Rig, type Replica } from '../support/apps/rig.js';
import { times } from '../support/backends/batches.js';

const READ = { mode: 'shared' } as const;
const WRITE = {};
const ONE_WAY_MS = 5;
const SEEDS = 30;

interface Link {
  /** The delay of the nth claim or retry. */
  requestMs?(nth: number): number;
  responseMs?(): number;
  losesResponse?(nth: number): boolean;
}

/** A service whose requests are delayed independently, as on a connection pool. */
function distant(rig: Rig, link: Link = {}): Replica {
  const { requestMs = () => ONE_WAY_MS, responseMs = () => ONE_WAY_MS, losesResponse } = link;
  let sent = 0;
  const ask = async (step: () => Promise<Grant | PendingClaim>): Promise<Grant | PendingClaim> => {
    const [nth, sentAtMs] = [sent++, rig.clock.now()];
    await rig.sleep(requestMs(nth));
    const answer = await step();
    await rig.sleep(responseMs());
    if (losesResponse?.(nth)) throw new BackendError('the connection was reset', 'unknown');
    if (isGrant(answer)) return { ...answer, sentAtMs };
    return {
      busy: answer.busy,
      onHint: (wake) => answer.onHint(wake),
      retry: () => ask(() => answer.retry()),
    };
  };
  return rig.replica({
    wait: '1m',
    between: (inner) => changed(inner, { claim: (claim: Claim) => ask(() => inner.claim(claim)) }),
  });
}

/** Makes the calls in one tick, and resolves with the order in which they ran. */
async function orderOf(
  rig: Rig,
  { locks }: Replica,
  calls: readonly LockOptions[],
  keys: string | string[] = 'k',
): Promise<number[]> {
  const order: number[] = [];
  const run = (options: LockOptions, index: number): Promise<void> =>
    locks.using(keys, options, () => {
      order.push(index);
      return rig.sleep(1);
    });
  await Promise.all(calls.map(run));
  return order;
}

async function durationOf(rig: Rig, work: Promise<unknown>): Promise<number> {
  const startMs = rig.clock.now();
  await rig.within(10_000, work, 1);
  return rig.clock.now() - startMs;
}

describe('compatible waiters', () => {
  const crowds: [string, (index: number) => LockOptions, LockOptions, string[]][] = [
    ['readers', () => READ, WRITE, ['k']],
    ['readers of two keys', () => READ, WRITE, ['a', 'k']],
    ['permit holders', () => ({ permits: 1_000 }), { permits: 1_000, take: 1_000 }, ['k']],
    ['weighted permit holders', (n) => ({ permits: 3_000, take: 1 + (n % 3) }), WRITE, ['k']],
    ['more callers than permits', () => ({ permits: 100 }), { permits: 100, take: 100 }, ['k']],
  ];

  describe.each(['this process', 'another process'])('behind a holder in %s', (where) => {
    it.each(crowds)('%s enter together', async (_name, optionsOf, blocker, keys) => {
      const rig = new Rig();
      const service = distant(rig);
      const calls = times(1_000, optionsOf);
      const freeMs = await durationOf(rig, orderOf(rig, service, calls, keys));
      const holder = where === 'this process' ? service : rig.replica();
      const lease = await rig.within(100, holder.locks.acquire(keys, blocker));
      const queued = orderOf(rig, service, calls, keys);
      await rig.clock.advance(100);
      await lease.release();
      expect(freeMs).toBeLessThan(25 * 2 * ONE_WAY_MS);
      expect(await durationOf(rig, queued)).toBeLessThanOrEqual(1.5 * freeMs);
    });
  });

  it('readers pass a steady stream of writers in groups, and do not starve it', async () => {
    const rig = new Rig();
    const done = new AbortController();
    let writes = 0;
    const writers = times(2, async () => {
      const { locks } = rig.replica();
      while (!done.signal.aborted) await locks.using('k', () => rig.sleep(20).then(() => writes++));
    });
    await rig.clock.advance(5);
    const reads = times(1_000, () => READ);
    await durationOf(rig, orderOf(rig, distant(rig), reads));
    done.abort();
    expect(writes).toBeGreaterThan(4);
    expect(writes).toBeLessThan(16);
    await rig.within(100, Promise.all(writers));
  });

  it('a semaphore that other processes saturate costs few requests per acquisition', async () => {
    const rig = new Rig();
    await rig.replica().locks.acquire('k', { permits: 100, take: 99 });
    const service = distant(rig);
    const calls = times(300, () => ({ permits: 100 }));
    expect(await rig.within(20_000, orderOf(rig, service, calls))).toEqual(times(300, (n) => n));
    expect(count(service.backend, 'claim', 'retry', 'abandon')).toBeLessThan(4 * 300);
  });
});

describe('order of calls', () => {
  const firstIsSlow: Link = { requestMs: (nth) => (nth === 0 ? 50 : 1) };

  it.each<[string, LockOptions[], number]>([
    ['read, write, read', [READ, WRITE, READ], 0],
    ['permit, read, permit', [{ permits: 5 }, READ, { permits: 5 }], 0],
    ['two permits, then one', [{ permits: 2, take: 2 }, { permits: 2 }], 0],
    ['a smaller limit, then a larger one', [{ permits: 1 }, { permits: 9 }], 0],
    ['three callers for the last permit', times(3, () => ({ permits: 9 })), 8],
    ['a call with a signal before startup', [{ signal: new AbortController().signal }, WRITE], 0],
  ])('is kept for %s', async (_name, calls, taken) => {
    const rig = new Rig();
    if (taken > 0) await rig.replica().locks.acquire('k', { permits: 9, take: taken });
    const order = await rig.within(1_000, orderOf(rig, distant(rig, firstIsSlow), calls));
    expect(order).toEqual(times(calls.length, (n) => n));
  });

  it('a later call returns the permits that an earlier one waits for', async () => {
    const rig = new Rig();
    const other = rig.replica();
    const lease = await other.locks.acquire('k', { permits: 4, take: 2 });
    const order = rig.watch(
      orderOf(rig, distant(rig, firstIsSlow), [{ permits: 4, take: 3 }, { permits: 4 }]),
    );
    await rig.clock.advance(100);
    expect(await other.locks.inspect('k')).toMatchObject({ holders: [{ take: 2 }], waiting: 1 });
    await lease.release();
    await rig.clock.advance(100);
    expect(order.value).toEqual([0, 1]);
  });

  it('a later call whose response was lost does not block an earlier one', async () => {
    const rig = new Rig();
    await rig.replica().locks.acquire('k', { permits: 2 });
    const service = distant(rig, { ...firstIsSlow, losesResponse: (nth) => nth === 1 });
    expect(await rig.within(200, orderOf(rig, service, [{ permits: 2 }, { permits: 2 }]))).toEqual([0, 1]);
  });

  it('a later call keeps its permits if the earlier one is aborted', async () => {
    const rig = new Rig();
    const { locks, backend } = distant(rig, firstIsSlow);
    const abort = new AbortController();
    rig.watch(locks.acquire('k', { permits: 2, signal: abort.signal }));
    const later = rig.watch(locks.acquire('k', { permits: 2 }));
    await rig.clock.advance(20);
    expect(later.settled).toBe(false);
    abort.abort();
    await rig.clock.settle();
    expect([later.value?.held, count(backend, 'claim')]).toEqual([true, 2]);
    await rig.clock.advance(100);
  });

  it('a later call that is aborted behind a slow response leaves no permits', async () => {
    const rig = new Rig();
    const { locks } = distant(rig, { requestMs: (nth) => (nth === 0 ? 900 : 1) });
    const abort = new AbortController();
    rig.watch(locks.acquire('k', { permits: 2 }));
    rig.watch(locks.acquire('k', { permits: 2, signal: abort.signal }));
    await rig.clock.advance(20);
    expect(await locks.inspect('k')).toMatchObject({ holders: [{ take: 1 }] });
    abort.abort();
    await rig.clock.advance(20);
    expect(await locks.inspect('k')).toBeNull();
    await rig.clock.advance(1_000);
  });

  it('a later call times out on time behind a slow response, and leaves no permits', async () => {
    const rig = new Rig();
    const { locks } = distant(rig, { requestMs: (nth) => (nth === 0 ? 900 : 1) });
    rig.watch(locks.acquire('k', { permits: 2 }));
    const error = await rig.failure(10 + 250, locks.acquire('k', { permits: 2, wait: 10 }));
    expect(error).toBeInstanceOf(LockTimeoutError);
    expect(await locks.inspect('k')).toBeNull();
    await rig.clock.advance(1_000);
  });

  it('a later call does not get a lease that ran out behind a slow response', async () => {
    const rig = new Rig();
    const { locks } = distant(rig, { requestMs: (nth) => (nth === 0 ? 900 : 1) });
    rig.watch(locks.acquire('k', { permits: 2 }));
    const lease = await rig.within(1_000, locks.acquire('k', { permits: 2, ttl: 300 }));
    expect(lease.held).toBe(true);
  });

  it.each(times(SEEDS, (n) => n))(
    'is kept in a random workload of three processes, seed %i',
    async (seed) => {
      const rig = new Rig();
      const random = new Random(seed);
      const lossRate = random.pick([0, 0.05]);
      const link: Link = {
        requestMs: () => random.between(0, 10),
        responseMs: () => random.between(0, 10),
        losesResponse: () => random.chance(lossRate),
      };
      const permits = random.pick([2, 5, 20]);
      const newOptions = (): LockOptions =>
        random.pick<LockOptions>([WRITE, READ, { permits }, { permits, take: random.integer(1, permits) }]);
      const violations: string[] = [];
      const drive = async ({ locks }: Replica): Promise<void> => {
        /** In call order. */
        const waiting = new Set<LockOptions>();
        const calls: Promise<unknown>[] = [];
        let kind = newOptions();
        for (let n = 0; n < 60; n++) {
          if (random.chance(0.25)) kind = newOptions();
          if (random.chance(0.15)) await rig.sleep(random.between(0, 150));
          const isImpatient = random.chance(0.15);
          const options = { ...kind, ...(isImpatient && { wait: random.integer(1, 100) }) };
          const run = (): Promise<void> => {
            const earlier = [...waiting].slice(0, [...waiting].indexOf(options));
            // A caller learns of its timeout a few microtasks after its successor may have started.
            const overtaken = earlier.filter(({ wait, mode }) => !wait && !(mode && options.mode));
            if (overtaken.length > 0) violations.push(`call ${n} overtook ${JSON.stringify(overtaken)}`);
            waiting.delete(options);
            return rig.sleep(random.between(0, 15));
          };
          waiting.add(options);
          calls.push(
            locks.using('k', options, run).catch((error: unknown) => {
              if (!isImpatient) violations.push(`call ${n} failed: ${String(error)}`);
            }),
          );
        }
        await Promise.all(calls);
      };
      // Shorter than the TTL, so that expiry cannot hide an orphaned grant.
      await rig.within(20_000, Promise.all(times(3, () => drive(distant(rig, link)))), 50);
      await rig.clock.advance(100);
      expect(violations).toEqual([]);
    },
  );
});

it('a waiter that has returned its early permits still times out', async () => {
  const rig = new Rig();
  const holder = await rig.replica().locks.acquire('k', { permits: 3, take: 2 });
  const { locks } = distant(rig, { requestMs: (nth) => (nth === 0 ? 50 : 1) });
  const head = locks.using('k', { permits: 3, take: 2 }, () => undefined);
  expect(await rig.failure(250, locks.acquire('k', { permits: 3, wait: 200 }))).toBeInstanceOf(
    LockTimeoutError,
  );
  await holder.release();
  await rig.within(1_000, head);
});
