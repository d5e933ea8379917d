import { describe, expect, it } from '@jest/globals';
import type { Grant, LockBackend } from '../../lib/spi/lock-backend.js';
import { fenceGuard } from '../../lib/backends/postgres/index.js';
import type { Lease } from '../../lib/core/lease/lease.interface.js';
import type { GuardOptions, LockOptions } from '../../lib/core/input/options.js';
import { FAULTS, type Fault } from '../../lib/testing/faulty-backend.js';
import { changed, count, setUp, type Replica, type Rig } from '../support/apps/rig.js';

const TURNS: LockOptions = { localHandoff: '5ms', wait: '1m' };

/** Acquires repeatedly for 1 ms each and appends the tokens to `fences`. */
async function acquireRepeatedly(
  rig: Rig,
  { locks }: Replica,
  times: number,
  fences: bigint[],
): Promise<void> {
  for (let n = 0; n < times; n++)
    await locks.using('k', TURNS, async ({ fence }) => {
      fences.push(fence);
      await rig.sleep(1);
    });
}

/** A backend that cannot reserve fencing tokens. */
function withoutReserve(inner: LockBackend): LockBackend {
  return changed(inner, { reserve: undefined } as unknown as Partial<LockBackend>);
}

describe('local handoffs (turns)', () => {
  it('cost one claim per window and have increasing fencing tokens', async () => {
    const rig = setUp();
    const fences: bigint[] = [];
    const callers = Array.from({ length: 4 }, () => acquireRepeatedly(rig, rig, 25, fences));
    await rig.within(1_000, Promise.all(callers), 1);
    expect(fences).toHaveLength(100);
    expect(fences).toEqual([...new Set(fences)].sort((a, b) => Number(a - b)));
    expect(count(rig.backend, 'claim', 'retry')).toBeLessThanOrEqual(25);
    expect(count(rig.backend, 'release')).toBe(count(rig.backend, 'claim'));
  });

  it.each([
    ['its grant', 20],
    ['its last renewal', 70],
  ])("preserve the lease's remaining time, counted from %s", async (_, workMs) => {
    const rig = setUp();
    const terms = { ...TURNS, localHandoff: '100ms', ttl: '150ms' } as const;
    await rig.clock.advance(500);
    const first = await rig.locks.acquire('k', terms);
    const next = rig.locks.acquire('k', terms);
    await rig.clock.advance(workMs);
    const leftMs = first.expiresInMs;
    await first.release();
    expect((await next).expiresInMs).toBe(leftMs);
    expect(count(rig.backend, 'claim')).toBe(1);
    await (await next).release();
  });

  it('are off by default, so that every acquisition goes to the server', async () => {
    const rig = setUp();
    const work = async (): Promise<void> => {
      for (let n = 0; n < 5; n++) await rig.locks.using('k', () => rig.sleep(1));
    };
    await rig.within(1_000, Promise.all([work(), work()]));
    expect(count(rig.backend, 'claim')).toBe(10);
    expect(count(rig.backend, 'reserve')).toBe(0);
  });

  it('end with the window, after which a remote waiter gets a higher token', async () => {
    const rig = setUp();
    const others = [rig, rig.replica(), rig.replica()];
    const order: [replica: number, fence: bigint, atMs: number][] = [];
    const work = others.flatMap(({ locks }, replica) =>
      [1, 2, 3].map(async () => {
        for (let n = 0; n < 10; n++)
          await locks.using('k', TURNS, async ({ fence }) => {
            order.push([replica, fence, rig.clock.now()]);
            await rig.sleep(1);
          });
      }),
    );
    await rig.within(5_000, Promise.all(work), 1);
    order.forEach(([, fence], n) => expect(fence).toBeGreaterThan(order[n - 1]?.[1] ?? 0n));
    for (const replica of [0, 1, 2]) {
      const turns = order.filter(([one]) => one === replica).map(([, , atMs]) => atMs);
      const pauses = turns.slice(1).map((atMs, n) => atMs - (turns[n] ?? 0));
      // Each other service takes 5 ms plus one hold in progress.
      expect(Math.max(...pauses)).toBeLessThanOrEqual(3 * 6 + 2);
    }
  });

  it('stop immediately after an eviction', async () => {
    const rig = setUp();
    const other = rig.replica();
    const first = await rig.locks.acquire('k', TURNS);
    const next = rig.watch(rig.locks.acquire('k', { ...TURNS, localHandoff: '100ms' }));
    const elsewhere = rig.watch(other.locks.acquire('k', { wait: '1m' }));
    await rig.clock.advance(3);
    await other.locks.forceRelease('k');
    await rig.clock.settle();
    expect(elsewhere.settled).toBe(true);
    expect(await first.release()).toBe(false);
    await rig.clock.advance(200);
    expect(next.settled).toBe(false);
    await elsewhere.value?.release();
    await rig.clock.advance(10);
    expect(next.value?.fence).toBeGreaterThan(elsewhere.value?.fence ?? 0n);
    await next.value?.release();
  });

  it('emit acquired and released events', async () => {
    const rig = setUp();
    await rig.within(
      1_000,
      Promise.all([acquireRepeatedly(rig, rig, 2, []), acquireRepeatedly(rig, rig, 2, [])]),
      1,
    );
    const told = rig.events.map(({ type }) => type).filter((type) => type !== 'waiting');
    expect(told).toEqual(Array.from({ length: 4 }, () => ['acquired', 'released']).flat());
  });

  it.each<[string, GuardOptions]>([
    ['without the option', {}],
    ['with another ttl', { ...TURNS, ttl: '10s' }],
    ['that is not renewed', { ...TURNS, renew: false }],
    ['with a minHold', { ...TURNS, minHold: 1 }],
    ['whose loss is to be thrown', { ...TURNS, onLost: 'throw' }],
    ['that is shared', { ...TURNS, mode: 'shared' }],
  ])('are not used for a lock %s', async (_, options) => {
    const rig = setUp();
    const first = await rig.locks.acquire('k', TURNS);
    const next = rig.locks.acquire('k', { wait: '1m', ...options });
    await rig.clock.advance(2);
    await first.release();
    const lease = await rig.within(100, next);
    expect(count(rig.backend, 'claim')).toBe(2);
    expect(lease.fence).toBe((await rig.locks.inspect('k'))?.holders[0]?.fence);
    await lease.release();
    await rig.clock.advance(1);
  });

  it('are not used once a handle has been issued', async () => {
    const rig = setUp();
    const first = await rig.locks.acquire('k', TURNS);
    first.handle();
    const next = rig.locks.acquire('k', TURNS);
    await first.release();
    await (await rig.within(100, next)).release();
    expect(count(rig.backend, 'reserve')).toBe(0);
  });

  it("are recorded in a handle, so that the adopter's token guards no SQL statement", async () => {
    const rig = setUp();
    const first = await rig.locks.acquire('k', TURNS);
    const next = rig.locks.acquire('k', TURNS);
    await first.release();
    const passedOn = await next;
    const adopted = await rig.replica().locks.adopt(passedOn.handle());
    expect(adopted.fence).toBe(passedOn.fence);
    expect(() => fenceGuard(adopted, { schema: 'public' })).toThrow('uses `localHandoff`');
    await adopted.release();
    await passedOn.release();
  });

  it.each(FAULTS)('fall back to the server if the reservation fails: %s', async (fault) => {
    const rig = setUp({ callTimeout: 100 });
    rig.backend.plan = ({ method }) => (method === 'reserve' ? fault : undefined);
    const fences: bigint[] = [];
    await rig.within(
      5_000,
      Promise.all([acquireRepeatedly(rig, rig, 5, fences), acquireRepeatedly(rig, rig, 5, fences)]),
      1,
    );
    expect(fences).toEqual([...new Set(fences)].sort((a, b) => Number(a - b)));
    expect(fences).toHaveLength(10);
  });

  it('do not delay waiters when a holder outlasts the window', async () => {
    const rig = setUp();
    const other = rig.replica();
    const held = async (lease: Lease, ms: number): Promise<void> => {
      await rig.sleep(ms);
      await lease.release();
    };
    const first = await rig.locks.acquire('k', TURNS);
    const mine = rig.watch(rig.locks.acquire('k', TURNS));
    await rig.clock.advance(6);
    const theirs = rig.watch(other.locks.acquire('k', TURNS));
    await rig.clock.advance(1);
    await rig.within(100, held(first, 20));
    await rig.clock.settle();
    // FIFO order.
    expect([mine.settled, theirs.settled]).toEqual([true, false]);
    await mine.value?.release();
    await rig.clock.advance(5);
    await theirs.value?.release();
  });

  it('consume fewer than one fencing token per microsecond across all keys', async () => {
    let reserved = 0;
    const counting = (inner: LockBackend): LockBackend =>
      changed(inner, {
        reserve: async (grant: Grant, number: number) => {
          reserved += number;
          return inner.reserve?.(grant, number);
        },
      });
    const rig = setUp({ between: counting, localHandoff: '100ms', wait: '1m' });
    const startMs = rig.clock.now();
    const callers = Array.from({ length: 40 }, async (_, n) => {
      for (let turn = 0; turn < 10; turn++) await rig.locks.using(`k${n % 20}`, () => rig.sleep(1));
    });
    await rig.within(1_000, Promise.all(callers), 1);
    expect(reserved).toBeGreaterThan(0);
    expect(reserved).toBeLessThan(1_000 * (rig.clock.now() - startMs));
  });

  it.each<[string, LockOptions]>([
    ['readers', { mode: 'shared' }],
    ['permits', { permits: 2 }],
  ])('do not delay concurrent %s', async (_, options) => {
    const rig = setUp({ localHandoff: '100ms' });
    const first = await rig.locks.acquire('k', options);
    const second = rig.watch(rig.locks.acquire('k', options));
    await rig.clock.settle();
    expect(second.settled).toBe(true);
    await first.release();
    await second.value?.release();
  });

  it.each<Fault>(['hang', 'hang-after'])(
    'do not keep remote waiters beyond the window if the server is unresponsive (%s)',
    async (fault) => {
      const rig = setUp();
      rig.backend.plan = ({ method }) => (method === 'reserve' ? fault : undefined);
      const first = await rig.locks.acquire('k', TURNS);
      const next = rig.locks.acquire('k', TURNS);
      const elsewhere = rig.replica().locks.acquire('k', TURNS);
      await rig.clock.advance(2);
      const release = first.release();
      await (await rig.within(10, elsewhere, 1)).release();
      expect(await release).toBe(true);
      await (await rig.within(10, next, 1)).release();
    },
  );

  it('report the holder on a timeout', async () => {
    const rig = setUp({ identity: 'shop-1' });
    const first = await rig.locks.acquire('k', TURNS);
    const late = [1, 2].map(() => rig.failure(10, rig.locks.acquire('k', { ...TURNS, wait: 3 })));
    for (const error of await Promise.all(late)) expect(String(error)).toContain('it is held by shop-1');
    await first.release();
  });

  it('leave no state if a listener shuts the service down', async () => {
    const rig = setUp();
    const first = await rig.locks.acquire('k', TURNS);
    const next = rig.locks.acquire('k', TURNS);
    rig.locks.events$.subscribe(({ type }) => {
      if (type === 'released') void rig.locks.stop();
    });
    await first.release();
    expect((await next).held).toBe(false);
    await rig.within(100, rig.locks.stop());
    expect(rig.server.size.keys).toBe(0);
  });

  it('are rejected with a descriptive error if the backend cannot reserve tokens', async () => {
    const rig = setUp({ between: withoutReserve });
    await expect(rig.locks.acquire('k', TURNS)).rejects.toThrow(
      'The backend "memory" cannot reserve fencing tokens, so it does not support localHandoff (5 ms); remove the option.',
    );
    expect(() => setUp({ between: withoutReserve, localHandoff: 5 })).toThrow(
      'does not support localHandoff (5 ms)',
    );
  });
});

describe('a lock with local handoff', () => {
  const terms = { localHandoff: '100ms', ttl: 3_000 } as const;

  /** Releases the lease to a new local caller, and returns whether that one had to get its own grant from the server. */
  async function passesThroughServer(
    rig: Rig & Replica,
    lease: Lease,
    options: LockOptions = terms,
  ): Promise<boolean> {
    const owner = async () => (await rig.locks.inspect('k'))?.holders[0]?.owner;
    const before = await owner();
    const next = rig.locks.using('k', options, owner);
    await rig.within(2_000, lease.release());
    const after = await rig.within(2_000, next);
    expect(after).toBeDefined();
    return after !== before;
  }

  it('is handed off without the server, which counts as a successful release', async () => {
    const rig = setUp();
    const lease = await rig.locks.acquire('k', terms);
    expect(await passesThroughServer(rig, lease)).toBe(false);
    expect(await lease.release()).toBe(true);
    expect(rig.events.find(({ type }) => type === 'released')).toMatchObject({ wasHeld: true });
  });

  it.each<[string, (rig: Rig & Replica, lease: Lease) => Promise<unknown>]>([
    ['its window has ended', (rig) => rig.clock.advance(101)],
    [
      'a renewal is in flight',
      async (rig, lease) => {
        rig.backend.plan = { method: 'renew', call: 1, fault: 'hang' };
        rig.watch(lease.extend(terms.ttl));
      },
    ],
    [
      'a renewal with an unknown outcome may still arrive',
      async (rig, lease) => {
        rig.backend.plan = { method: 'renew', call: 1, fault: 'after' };
        await rig.failure(10, lease.extend(terms.ttl));
      },
    ],
    ['it has had a longer ttl', (_, lease) => lease.extend(60_000).then(() => lease.extend(terms.ttl))],
  ])('returns to the server if %s', async (_, prepare) => {
    const rig = setUp();
    const lease = await rig.locks.acquire('k', terms);
    await prepare(rig, lease);
    expect(await passesThroughServer(rig, lease)).toBe(true);
  });

  it('returns to the server if its renewal is overdue', async () => {
    const rig = setUp();
    const short = { ...terms, ttl: 150 };
    const lease = await rig.locks.acquire('k', short);
    rig.clock.skip(60);
    expect(await passesThroughServer(rig, lease, short)).toBe(true);
  });

  it('is not handed off after the window, although tokens are left', async () => {
    const rig = setUp();
    const first = await rig.locks.acquire('k', terms);
    const [second] = await Promise.all([rig.locks.acquire('k', terms), first.release()]);
    await rig.clock.advance(101);
    expect(await passesThroughServer(rig, second)).toBe(true);
  });

  it('stays busy for the minHold of a nested call', async () => {
    const rig = setUp();
    const first = rig.locks.using('k', terms, () =>
      rig.locks.using('k', { minHold: 500 }, () => rig.clock.now()),
    );
    const second = rig.locks.using('k', terms, () => rig.clock.now());
    expect((await rig.within(1_000, second)) - (await first)).toBeGreaterThanOrEqual(500);
  });

  it("gives the server's token to a waiter without the option", async () => {
    const rig = setUp();
    const first = rig.locks.using('k', terms, () => undefined);
    const second = await rig.within(1_000, rig.locks.acquire('k', { ttl: terms.ttl }));
    await first;
    expect((await rig.locks.inspect('k'))?.holders).toMatchObject([{ fence: second.fence }]);
  });

  it('returns to the server if that reserves no tokens', async () => {
    const rig = setUp({ between: (inner) => changed(inner, { reserve: async () => undefined }) });
    expect(await passesThroughServer(rig, await rig.locks.acquire('k', terms))).toBe(true);
  });

  it('returns to the server if it is evicted while tokens are being reserved', async () => {
    const rig: Rig & Replica = setUp({
      between: (inner) =>
        changed(inner, {
          async reserve(grant, size) {
            const first = await inner.reserve?.(grant, size);
            await inner.evict(grant.claim.key);
            await rig.sleep(1);
            return first;
          },
        }),
    });
    expect(await passesThroughServer(rig, await rig.locks.acquire('k', terms))).toBe(true);
  });

  it('serves more callers than one window has tokens for', async () => {
    const rig = setUp();
    const calls = Array.from({ length: 250 }, () =>
      rig.locks.using('k', { localHandoff: '1ms' }, ({ fence }) => fence),
    );
    expect(new Set(await rig.within(1_000, Promise.all(calls))).size).toBe(250);
  });

  it('is refused by fenceGuard, unlike a lock without the option and its handle', async () => {
    const rig = setUp();
    const [lease, plain] = [await rig.locks.acquire('k', terms), await rig.locks.acquire('plain')];
    expect(() => fenceGuard(lease, { schema: 'public' })).toThrow('localHandoff');
    for (const one of [plain, await rig.replica().locks.adopt(plain.handle())])
      expect(fenceGuard(one, { schema: 'public' })).toContain(String(plain.fence));
  });

  it.each([
    ['has an entry in the wait queue', []],
    ['has a claim in flight', [{ method: 'claim', call: 2, fault: 'hang-after' }]],
  ] as const)('returns to the server if the next caller already %s', async (_, plan) => {
    const rig = setUp({ plan });
    const lease = await rig.locks.acquire('k', terms);
    const next = rig.locks.acquire('k', { ...terms, localHandoff: '1ms' });
    await rig.clock.advance(10);
    await lease.release();
    const { fence } = await rig.within(2_000, next);
    expect(await rig.locks.inspect('k')).toMatchObject({ holders: [{ fence }], waiting: 0 });
  });
});
