import { afterEach, describe, expect, it, jest } from '@jest/globals';
import { LockLostError, LockTimeoutError, LockUnavailableError } from '../../lib/common/errors/errors.js';
import type { Lease } from '../../lib/core/lease/lease.interface.js';
import { HeldLease } from '../../lib/core/lease/lease.js';
import type { LockBackend } from '../../lib/spi/lock-backend.js';
import { FAULTS } from '../../lib/testing/faulty-backend.js';
import { inTransaction } from '../support/apps/instances.js';
import { changed, count, DEADLINE_GRACE_MS, Rig, setUp, type RigOptions } from '../support/apps/rig.js';
import { times } from '../support/backends/batches.js';

const ROUND_TRIP_MS = 10;
const keyAt = (index: number): string => `k${String(index).padStart(4, '0')}`;
const keysUpTo = (length: number): string[] => times(length, keyAt);

/** Delays each claim by one round trip. */
function distant(rig: Rig, maxConcurrency = Infinity): RigOptions {
  const between = (inner: LockBackend): LockBackend =>
    changed(inner, {
      traits: { ...inner.traits, maxConcurrency },
      claim: (claim) => rig.sleep(ROUND_TRIP_MS).then(() => inner.claim(claim)),
    });
  return { between };
}

async function heldKeys({ locks }: ReturnType<Rig['replica']>): Promise<string[]> {
  const keys: string[] = [];
  for await (const { key } of locks.list()) keys.push(key);
  return keys.toSorted();
}

afterEach(() => void jest.restoreAllMocks());

describe('a call with many keys', () => {
  it.each([{}, { mode: 'shared' }, { permits: 2 }] as const)(
    'acquires free keys in a few round trips: %j',
    async (options) => {
      const rig = new Rig();
      const { locks, backend, events } = rig.replica(distant(rig));
      const keys = keysUpTo(1_000);
      const lease = await rig.within(8 * ROUND_TRIP_MS, locks.acquire(keys.toReversed(), options));
      expect(lease.keys).toEqual(keys);
      expect(count(backend, 'claim')).toBe(keys.length);
      expect(new Set(events.map(({ type }) => type))).toEqual(new Set(['acquired']));
    },
  );

  it('holds only the earlier keys while it waits, without minHold on the later ones', async () => {
    const rig = setUp();
    const other = rig.replica();
    const busy = await other.locks.acquire(keyAt(7));
    const waiting = rig.watch(rig.locks.acquire(keysUpTo(40), { minHold: 2_000 }));
    await rig.clock.advance(100);
    expect(await heldKeys(other)).toEqual(keysUpTo(8));
    expect((await other.locks.inspect(keyAt(7)))?.waiting).toBe(1);
    await busy.release();
    await rig.clock.settle();
    expect(waiting.value?.keys).toEqual(keysUpTo(40));
    expect(rig.events.filter(({ type }) => type === 'busy')).toEqual([]);
    expect((await rig.locks.contention()).keys).toMatchObject([{ key: keyAt(7), timeouts: 0 }]);
    await rig.clock.advance(2_000);
  });

  it('releases all keys and names the holder if one stays busy', async () => {
    const rig = setUp();
    const other = rig.replica();
    await other.locks.acquire(keyAt(7));
    expect(await rig.failure(100, rig.locks.acquire(keysUpTo(40), { wait: 100 }))).toMatchObject({
      key: keyAt(7),
      message: expect.stringContaining('within 100 ms: it is held by'),
    });
    expect(await heldKeys(other)).toEqual([keyAt(7)]);
  });

  it('does not overtake a local waiter that has not sent its claim yet', async () => {
    const rig = setUp();
    const order: string[] = [];
    const holder = await rig.locks.acquire(keyAt(2), { mode: 'shared' });
    const writer = rig.locks.using(keyAt(2), { localHandoff: 50 }, () => order.push('writer'));
    const reader = rig.locks.using(keysUpTo(20), { mode: 'shared' }, () => order.push('reader'));
    await rig.clock.settle();
    await holder.release();
    await rig.within(100, Promise.all([writer, reader]));
    expect(order).toEqual(['writer', 'reader']);
  });

  it('sends claims in proportion to its keys, however many of them are busy in turn', async () => {
    const rig = setUp();
    const other = rig.replica();
    const keys = keysUpTo(300);
    const busy = keys.filter((_, index) => index % 3 === 2);
    const leases = await Promise.all(busy.map((key) => other.locks.acquire(key)));
    const waiting = rig.watch(rig.locks.acquire(keys));
    for (const lease of leases) await rig.clock.settle().then(() => lease.release());
    await rig.clock.settle();
    expect(waiting.value?.held).toBe(true);
    expect(count(rig.backend, 'claim')).toBeLessThan(6 * keys.length);
  });

  it('neither deadlocks nor overlaps with others that want some of its keys', async () => {
    const rig = new Rig();
    const replicas = times(3, () => rig.replica(distant(rig)));
    const inside = new Set<string>();
    const work = times(18, (n) => {
      const keys = keysUpTo(60).filter(() => Math.random() < 0.4);
      return replicas[n % 3]!.locks.using(keys, { wait: Infinity }, async () => {
        expect(keys.filter((key) => inside.has(key))).toEqual([]);
        for (const key of keys) inside.add(key);
        await rig.sleep(2);
        for (const key of keys) inside.delete(key);
      });
    });
    await rig.within(10_000, Promise.all(work), ROUND_TRIP_MS);
  });

  it.each([
    { length: 40, wait: 0 },
    { length: 8, wait: 100 },
  ])('claims no key after a busy one with $length keys and wait: $wait', async ({ length, wait }) => {
    const rig = setUp();
    await rig.replica().locks.acquire(keyAt(2));
    await rig.failure(wait, rig.locks.acquire(keysUpTo(length), { wait }));
    expect(rig.backend.calls.map(({ key }) => key)).not.toContain(`interlock:${keyAt(3)}`);
  });

  it('with wait: 0 acquires free keys however long that takes', async () => {
    const rig = new Rig();
    const { locks } = rig.replica(distant(rig));
    expect(await rig.within(2_000, locks.tryAcquire(keysUpTo(150)), ROUND_TRIP_MS)).not.toBeNull();
  });

  it.each([4, Infinity])(
    'acquires free keys within the grace period of a short wait, %d at a time',
    async (maxConcurrency) => {
      const rig = new Rig();
      const { locks } = rig.replica(distant(rig, maxConcurrency));
      expect((await rig.within(150, locks.acquire(keysUpTo(30), { wait: 5 }))).keys).toHaveLength(30);
    },
  );

  it('frees the later keys while the claim of an earlier one is blocked', async () => {
    const rig = new Rig();
    const between = (inner: LockBackend): LockBackend =>
      changed(inner, {
        claim: (claim) => rig.sleep(claim.key.endsWith(keyAt(7)) ? 800 : 0).then(() => inner.claim(claim)),
      });
    const waiting = rig.watch(rig.replica({ between }).locks.acquire(keysUpTo(20)));
    await rig.clock.advance(200);
    expect(await heldKeys(rig.replica())).toEqual(keysUpTo(7));
    await rig.clock.advance(1_000);
    expect([waiting.value?.held, await heldKeys(rig.replica())]).toEqual([true, keysUpTo(20)]);
  });

  it('does not find a key busy that it is still releasing', async () => {
    const rig = new Rig();
    const between = (inner: LockBackend): LockBackend =>
      changed(inner, {
        claim: (claim) => rig.sleep(claim.key.endsWith(keyAt(7)) ? 120 : 0).then(() => inner.claim(claim)),
        release: (grant) => rig.sleep(30).then(() => inner.release(grant)),
      });
    const { locks } = rig.replica({ between });
    expect((await rig.within(250, locks.acquire(keysUpTo(20), { wait: 50 }))).keys).toHaveLength(20);
  });

  it.each([1, 4, Infinity])('ends with its wait, with %d requests at a time', async (maxConcurrency) => {
    const rig = new Rig();
    const replica = rig.replica(distant(rig, maxConcurrency));
    const error = await rig.failure(
      35 + DEADLINE_GRACE_MS,
      replica.locks.acquire(keysUpTo(7_000), { wait: 35 }),
    );
    expect(error).toBeInstanceOf(LockTimeoutError);
    expect(error).toMatchObject({ message: expect.stringContaining('Increase wait') });
    expect(replica.events.filter(({ type }) => type === 'busy')).toMatchObject([{ unsent: true }]);
    await rig.clock.advance(ROUND_TRIP_MS);
    expect(await heldKeys(replica)).toEqual([]);
  });

  it('gives a claim that is sent in its grace period no further one', async () => {
    const rig = new Rig();
    const between = (inner: LockBackend): LockBackend =>
      changed(inner, { claim: (claim) => rig.sleep(190).then(() => inner.claim(claim)) });
    const replica = rig.replica({ between });
    const call = replica.locks.acquire(keysUpTo(30), { wait: 35 });
    expect(await rig.failure(35 + DEADLINE_GRACE_MS, call)).toMatchObject({
      name: 'LockTimeoutError',
      message: expect.stringContaining('only 1 of its 30 keys'),
    });
    await rig.clock.advance(1_000);
    expect(await heldKeys(replica)).toEqual([]);
  });

  it.each(FAULTS)('retries a key whose first claim fails (%s)', async (fault) => {
    const rig = setUp({
      plan: ({ method, nOfMethod }) => (method === 'claim' && nOfMethod === 8 ? fault : undefined),
    });
    const lease = await rig.within(2_000, rig.locks.acquire(keysUpTo(30)));
    expect(await lease.release()).toBe(true);
  });

  it.each(FAULTS)('keeps its deadline and leaves nothing if the server fails (%s)', async (fault) => {
    const rig = setUp({
      plan: ({ method, nOfMethod }) => (method === 'claim' && nOfMethod > 7 ? fault : undefined),
    });
    const error = await rig.failure(300 + DEADLINE_GRACE_MS, rig.locks.acquire(keysUpTo(30), { wait: 300 }));
    expect(error).toBeInstanceOf(LockUnavailableError);
    await rig.clock.settle();
    expect(await heldKeys(rig)).toEqual([]);
  });

  it.each(['abort', 'stop'])('leaves nothing after an %s in the middle of a round', async (how) => {
    const rig = setUp();
    const controller = new AbortController();
    const end = (): unknown => (how === 'abort' ? controller.abort() : rig.locks.stop());
    rig.locks.events$.subscribe((event) => event.type === 'acquired' && event.key === keyAt(9) && void end());
    const error = await rig.failure(100, rig.locks.acquire(keysUpTo(30), { signal: controller.signal }));
    expect(error).toEqual(controller.signal.reason ?? expect.any(LockUnavailableError));
    await rig.clock.settle();
    expect(await heldKeys(rig.replica())).toEqual([]);
  });

  it.each(['exclusive', 'shared'] as const)(
    'requests only the %s keys that its caller lacks',
    async (mode) => {
      const rig = new Rig();
      const { locks, backend } = rig.replica(distant(rig));
      const keys = keysUpTo(200);
      const even = keys.filter((_, index) => index % 2 === 0);
      const nested = locks.using(even, { mode }, () => locks.using(keys, { mode }, () => undefined));
      await rig.within(10 * ROUND_TRIP_MS, nested);
      expect(count(backend, 'claim')).toBe(keys.length);
    },
  );

  it('lets another call of its transaction have a later key while it waits', async () => {
    const rig = setUp();
    const busy = await rig.replica().locks.acquire(keyAt(7));
    const narrow = async (): Promise<unknown> => {
      await rig.sleep(10);
      return rig.locks.using(keyAt(9), () => busy.release());
    };
    const wide = (): Promise<number> => rig.locks.using(keysUpTo(30), ({ keys }) => keys.length);
    const both = inTransaction(() => Promise.all([wide(), narrow()]));
    expect(await rig.within(100, both)).toEqual([30, true]);
  });
});

describe('a lease on many keys', () => {
  const keys = keysUpTo(200);

  it.each<[string, (lease: Lease) => unknown]>([
    ['assertHeld', (lease) => lease.assertHeld()],
    ['held', (lease) => lease.held],
    ['signal', (lease) => lease.signal],
    ['expiresInMs', (lease) => lease.expiresInMs],
  ])('checks only a few of its locks for %s', async (_, use) => {
    const rig = setUp();
    const lease = await rig.locks.acquire(keys);
    const now = jest.spyOn(rig.clock, 'now');
    keys.forEach(() => use(lease));
    expect(now.mock.calls.length).toBeLessThan(5 * keys.length);
  });

  it('builds its fences once, and gives each caller keys of its own', async () => {
    const lease = await setUp().locks.acquire(keys);
    const { fences } = lease;
    (lease.keys as string[]).length = 0;
    expect(lease.keys).toEqual(keys);
    expect(lease.fences).toBe(fences);
  });

  it('is not searched by each transaction or refused attempt under it', async () => {
    const rig = setUp();
    await rig.replica().locks.acquire('busy');
    await rig.locks.using(keys, async () => {
      const reads = jest.spyOn(HeldLease.prototype, 'keys', 'get');
      const now = jest.spyOn(rig.clock, 'now');
      await inTransaction(async () => undefined);
      expect(await rig.locks.tryAcquire('busy')).toBeNull();
      expect(reads).not.toHaveBeenCalled();
      expect(now.mock.calls.length).toBeLessThan(keys.length / 4);
    });
  });

  it('notices an expiry after a blocked event loop, and reports each lock', async () => {
    const rig = setUp();
    const lease = await rig.locks.acquire(keys, { ttl: 1_000 });
    await rig.clock.advance(5_000);
    lease.assertHeld();
    rig.clock.skip(1_000);
    expect(() => lease.assertHeld()).toThrow(LockLostError);
    expect(rig.events.filter(({ type }) => type === 'lost')).toHaveLength(keys.length);
  });

  it('keeps a transaction from committing once it has expired', async () => {
    const rig = setUp();
    const stall = async (): Promise<void> => rig.clock.skip(1_000);
    const work = rig.locks.using(keys, { ttl: 1_000 }, (lease) => (lease.assertHeld(), inTransaction(stall)));
    await expect(work).rejects.toThrow(LockLostError);
  });

  it('notices the loss of one lock', async () => {
    const rig = setUp();
    const lease = await rig.locks.acquire(keys);
    lease.assertHeld();
    await rig.locks.forceRelease(keyAt(50));
    await rig.clock.settle();
    expect([lease.held, lease.expiresInMs]).toEqual([false, 0]);
    expect(() => lease.assertHeld()).toThrow(keyAt(50));
  });

  it('follows a shortened and then a lengthened TTL', async () => {
    const rig = setUp();
    await rig.locks.using(keyAt(0), { ttl: 30_000 }, () =>
      rig.locks.using(keys, { ttl: 60_000 }, async (lease) => {
        expect(lease.expiresInMs).toBeGreaterThan(20_000);
        await lease.extend(1_000);
        expect(lease.expiresInMs).toBeLessThan(1_000);
        await lease.extend(40_000);
        expect(lease.expiresInMs).toBeGreaterThan(30_000);
      }),
    );
  });

  it('assumes a shortened TTL while the server has not confirmed it', async () => {
    const rig = setUp();
    const shorten = async (lease: Lease): Promise<number> => {
      lease.assertHeld();
      rig.backend.plan = ({ method, nOfMethod }) =>
        method === 'renew' && nOfMethod === 2 ? 'hang' : undefined;
      rig.watch(lease.extend(1_000));
      lease.assertHeld();
      await rig.clock.settle();
      return lease.expiresInMs;
    };
    const nested = rig.locks.using(keyAt(0), () => rig.locks.using(keys, { ttl: '1h' }, shorten));
    expect(await rig.within(2_000, nested)).toBeLessThan(1_000);
  });
});
