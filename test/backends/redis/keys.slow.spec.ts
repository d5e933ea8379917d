import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, it, jest } from '@jest/globals';
import { setTimeout as sleep } from 'node:timers/promises';
import { Redis } from 'ioredis';
import type { Claim, LockBackend } from '../../../lib/spi/lock-backend.js';
import { redis } from '../../../lib/backends/redis/index.js';
import { Locks } from '../../../lib/core/locks.js';
import { ManualClock } from '../../../lib/testing/manual-clock.js';
import { failure } from '../../support/failure.js';
import { listed, listedKeys } from '../../support/backends/listed.js';
import { busy, granted, RedisFixture, until } from '../../support/backends/redis-fixture.js';
import { FaultProxy } from '../../support/network/fault-proxy.js';

describe('the keys on a Redis server', () => {
  let fixture: RedisFixture;
  beforeAll(async () => {
    fixture = await RedisFixture.open();
  });
  afterEach(() => fixture.clear());
  afterAll(() => fixture.close());

  const modes = [{ mode: 'exclusive' }, { mode: 'shared' }, { mode: 'permits', take: 2, of: 3 }] as const;

  it.each(modes)('all have an expiry in mode $mode', async (claimOptions) => {
    const { backend } = await fixture.connect();
    const grant = await granted(backend, fixture.claim(claimOptions));
    await fixture.checkExpiries();
    const waiter = fixture.claim({ queue: true });
    await busy(backend, waiter);
    await fixture.checkExpiries();
    await backend.renew([{ ...grant, claim: { ...grant.claim, ttlMs: 60_000 } }]);
    await fixture.checkExpiries();
    await backend.abandon(waiter);
    await backend.release(grant, 5_000);
    await fixture.checkExpiries();
    await backend.evict(grant.claim.key);
    await fixture.checkExpiries();
  });

  it.each(modes)('are removed with the last holder and waiter in mode $mode', async (claimOptions) => {
    const { backend } = await fixture.connect();
    const first = await granted(backend, fixture.claim(claimOptions));
    const waiter = fixture.claim({ queue: true });
    const place = await busy(backend, waiter);
    await backend.release(first);
    const second = await place.retry();
    expect(second).toHaveProperty('fence');
    await backend.abandon(waiter);
    expect(await fixture.names()).toEqual([]);
  });

  it('last exactly as long as the longest lease of a group', async () => {
    const { backend } = await fixture.connect();
    const long = await granted(backend, fixture.claim({ mode: 'shared', ttlMs: 90_000 }));
    await granted(backend, fixture.claim({ mode: 'shared', ttlMs: 1_000 }));
    const name = '{trial:key}';
    for (const part of [':held', ':group'])
      expect(await fixture.admin.pttl(name + part)).toBeGreaterThan(60_000);
    await backend.renew([{ ...long, claim: { ...long.claim, ttlMs: 300_000 } }]);
    for (const part of [':held', ':group'])
      expect(await fixture.admin.pttl(name + part)).toBeGreaterThan(270_000);
  });

  it('of one lock carry its name as their hash tag, so that a cluster keeps them in one slot', async () => {
    const { backend } = await fixture.connect();
    await granted(backend, fixture.claim({ mode: 'permits', of: 1 }));
    const waiter = fixture.claim({ queue: true });
    await busy(backend, waiter);
    const names = await fixture.names();
    expect(names).toEqual(['beat', 'group', 'held', 'line', 'of'].map((part) => `{trial:key}:${part}`));
  });

  it('store one fencing token per prefix', async () => {
    const { backend } = await fixture.connect();
    for (let i = 0; i < 20; i++)
      await backend.release(await granted(backend, fixture.claim({ key: `trial:${i}` })));
    expect(await fixture.admin.keys('*')).toEqual(['{trial}:fence']);
  });

  describe('for the last fencing token', () => {
    const clock = new ManualClock();
    let locks: Locks;
    beforeEach(async () => {
      locks = new Locks(redis(fixture.server.url), { clock, prefix: 'trial' });
      await locks.start();
      await fixture.admin.config('RESETSTAT');
    });
    afterEach(() => locks.stop());

    const fences = async (count: number): Promise<bigint[]> => {
      const found: bigint[] = [];
      while (found.length < count) {
        await using lease = await locks.acquire('key');
        found.push(lease.fence);
      }
      return found;
    };
    const looksAtTheClock = async (): Promise<number> => {
      const stats = await fixture.admin.info('commandstats');
      return Number(/cmdstat_time:calls=(\d+)/.exec(stats)?.[1] ?? 0);
    };

    it('increment a clock-based token, and read the clock again after a pause', async () => {
      const [first = 0n, ...others] = await fences(20);
      expect(others).toEqual(others.map((_, nth) => first + BigInt(nth + 1)));
      expect(await looksAtTheClock()).toBe(1);
      await clock.advance(10);
      const [next = 0n] = await fences(1);
      expect(next).toBeGreaterThan(first + 100n);
      expect(await looksAtTheClock()).toBe(2);
    });

    it('store exactly the token that the holder receives', async () => {
      const inAnHour = BigInt(Date.now() + 3_600_000) * 1_000n;
      const beforeZeros = (inAnHour / 10n ** 8n + 1n) * 10n ** 8n - 3n;
      await fixture.admin.set('{trial}:fence', String(beforeZeros), 'PX', 60_000);
      for (const step of [1n, 2n, 3n, 4n]) {
        await using lease = await locks.acquire('key');
        const held = await locks.inspect('key');
        expect([lease.fence, held?.holders[0]?.fence]).toEqual([beforeZeros + step, beforeZeros + step]);
      }
      // The first token, each inspection and one read of the holder reports use the clock; other tokens are incremented.
      expect(await looksAtTheClock()).toBe(1 + 4 + 1);
    });

    it('fall back to the clock if the last token is missing', async () => {
      const before = await fences(3);
      await fixture.admin.flushall();
      const after = await fences(3);
      const all = [...before, ...after];
      expect(all).toEqual([...all].sort((a, b) => (a < b ? -1 : 1)));
      expect(new Set(all).size).toBe(6);
      await fixture.checkExpiries();
    });
  });

  it('of locks whose names differ only in case or in special characters are distinct', async () => {
    const { backend } = await fixture.connect();
    const keys = [
      'trial:a',
      'trial:A',
      'trial:a:',
      'trial:a:held',
      'trial:a:line',
      'trial:..',
      'trial:/',
      'trial:@-~_',
    ];
    for (const key of keys) await granted(backend, fixture.claim({ key }));
    const held = await Promise.all(keys.map((key) => backend.inspect(key)));
    expect(held.map((snapshot) => snapshot?.holders.length)).toEqual(keys.map(() => 1));
  });

  it('are listed by literal prefix, whether held or only awaited', async () => {
    const { backend } = await fixture.connect();
    await granted(backend, fixture.claim({ key: 'trial:a1' }));
    await granted(backend, fixture.claim({ key: 'trial:a2', mode: 'shared' }));
    await granted(backend, fixture.claim({ key: 'trial:b1' }));
    await busy(backend, fixture.claim({ key: 'trial:b1', queue: true }));
    await granted(backend, fixture.claim({ key: 'trial:a3', ttlMs: 60 }));
    await busy(backend, fixture.claim({ key: 'trial:a3', queue: true }));
    await sleep(100);
    const list = (prefix: string): Promise<string[]> => listedKeys(backend, prefix);
    expect(await list('trial:a')).toEqual(['trial:a1', 'trial:a2', 'trial:a3']);
    expect(await list('trial:')).toEqual(['trial:a1', 'trial:a2', 'trial:a3', 'trial:b1']);
    for (const pattern of ['trial:*', 'trial:?', 'trial:[ab]', 'trial:\\'])
      expect(await list(pattern)).toEqual([]);
  });

  it('are listed completely, and once each, when there are many', async () => {
    const { backend } = await fixture.connect();
    const keys = Array.from({ length: 1_500 }, (_, i) => `trial:${i}`);
    await Promise.all(keys.map((key) => granted(backend, fixture.claim({ key }))));
    expect(await listedKeys(backend, 'trial:')).toEqual(keys.sort());
  });

  describe('among 100,000 unrelated keys', () => {
    const CALL_TIMEOUT_MS = 1_000;
    const clients: Redis[] = [];
    beforeEach(async () => {
      const fill = `for n = 1, 100000 do redis.call('SET', 'other:' .. n, '', 'PX', 600000) end`;
      await fixture.admin.eval(fill, 0);
    });
    afterEach(async () => {
      for (const client of clients.splice(0)) client.disconnect();
      await fixture.admin.flushall();
    });

    /** A service whose clock advances by a tenth of `callTimeout` per scanned page. */
    async function onASlowServer(
      wire: FaultProxy,
      answeredPages = Infinity,
    ): Promise<{ locks: Locks; clock: ManualClock; pages: number }> {
      const clock = new ManualClock();
      const client = new Redis({ port: wire.port, disconnectTimeout: 50 });
      clients.push(client);
      const locks = new Locks(redis(client), { clock, prefix: 'trial', callTimeout: CALL_TIMEOUT_MS });
      const slow = { locks, clock, pages: 0 };
      wire.loseReply(([verb]) => {
        if (verb === 'scan') {
          if (++slow.pages > answeredPages) wire.pause('replies');
          void clock.advance(CALL_TIMEOUT_MS / 10);
        }
        return false;
      });
      await locks.start();
      return slow;
    }

    it('are listed even if the scan takes longer than callTimeout', async () => {
      await using wire = await FaultProxy.to(fixture.server.port);
      const slow = await onASlowServer(wire);
      const { backend } = await fixture.connect();
      for (const key of ['trial:a', 'trial:b']) await granted(backend, fixture.claim({ key }));
      const found: string[] = [];
      for await (const { key } of slow.locks.list()) found.push(key);
      expect(found.sort()).toEqual(['a', 'b']);
      expect(slow.pages).toBeGreaterThan(15);
      await slow.locks.stop();
    });

    it('fail to list if the server stops responding mid-scan', async () => {
      await using wire = await FaultProxy.to(fixture.server.port);
      const slow = await onASlowServer(wire, 15);
      const failed = failure(slow.locks.list().next());
      await until(() => slow.pages > 15, 'a page gets no response');
      await slow.clock.advance(CALL_TIMEOUT_MS);
      expect(await failed).toMatchObject({ name: 'LockUnavailableError' });
      wire.resume();
      await slow.locks.stop();
    });
  });

  it("take the client's own key prefix, also when they are listed", async () => {
    const { backend } = await fixture.connect(redis(fixture.server.url, { keyPrefix: 'app[1]:' }));
    const grant = await granted(backend, fixture.claim({ mode: 'shared' }));
    expect(await fixture.names()).toEqual(['app[1]:{trial:key}:group', 'app[1]:{trial:key}:held']);
    expect(await listedKeys(backend, 'trial:')).toEqual(['trial:key']);
    expect(await backend.renew([grant])).toEqual(['renewed']);
    expect(await backend.release(grant)).toBe('released');
    expect(await fixture.admin.keys('*')).toEqual(['app[1]:{trial}:fence']);
  });

  it('show holders, lingering and expired leases, and waiters in every mode', async () => {
    const { backend } = await fixture.connect(redis(fixture.server.url, { lockDelay: '20s' }));
    for (const claimOptions of modes) {
      const key = `trial:${claimOptions.mode}`;
      const claim = (given: object = {}): Claim => fixture.claim({ ...claimOptions, key, take: 1, ...given });
      const alone = claimOptions.mode === 'exclusive';
      const dead = await granted(backend, claim({ ttlMs: 50 }));
      await sleep(60);
      const holders: object[] = [{ owner: dead.claim.owner, fence: dead.fence, state: 'delayed' }];
      if (!alone) {
        const lingering = await granted(backend, claim());
        await backend.release(lingering, 10_000);
        const holder = await granted(backend, claim());
        holders.push({ owner: lingering.claim.owner, state: 'lingering' });
        holders.push({ owner: holder.claim.owner, fence: holder.fence });
      }
      await busy(backend, fixture.claim({ key, queue: true }));
      const snapshot = await backend.inspect(key);
      expect(snapshot).toMatchObject({ key, mode: claimOptions.mode, waiting: 1 });
      expect(snapshot?.holders).toHaveLength(holders.length);
      expect(snapshot?.holders).toEqual(
        expect.arrayContaining(holders.map((holder) => expect.objectContaining(holder))),
      );
      for (const { expiresInMs, state } of snapshot!.holders) {
        expect(expiresInMs).toBeGreaterThan(0);
        expect(expiresInMs).toBeLessThanOrEqual(state === 'lingering' ? 10_000 : 20_000);
      }
      expect((await listed(backend, key)).map((one) => one.holders.length)).toEqual([holders.length]);
      expect(await backend.evict(key)).toBe(true);
      expect((await backend.inspect(key))?.holders).toEqual([]);
    }
  });

  it.each(modes)('all expire after a lockDelay in mode $mode', async (claimOptions) => {
    const { backend } = await fixture.connect(redis(fixture.server.url, { lockDelay: '300ms' }));
    const dead = await granted(backend, fixture.claim({ ...claimOptions, ttlMs: 100 }));
    await fixture.checkExpiries();
    await sleep(150);
    await fixture.checkExpiries();
    expect(await backend.release(dead, 5_000)).toBe('gone');
    await sleep(300);
    expect(await fixture.names()).toEqual([]);
  });

  it('are as cheap to claim and to release with a lockDelay as without', async () => {
    // A client increments the fencing token only shortly after it has received a clock-based one.
    using _now = jest.spyOn(fixture.clock, 'now').mockReturnValue(fixture.clock.now());
    const cost = async (backend: LockBackend): Promise<string[]> => {
      await backend.release(await granted(backend, fixture.claim()));
      await fixture.admin.config('RESETSTAT');
      const grant = await granted(backend, fixture.claim());
      await backend.release(grant);
      const stats = await fixture.admin.info('commandstats');
      return [...stats.matchAll(/cmdstat_(\w+):calls=(\d+)/g)]
        .map(([, name, calls]) => `${name} ${calls}`)
        .filter((line) => !/^(config|info|pttl)/.test(line))
        .sort();
    };
    const { backend: plain } = await fixture.connect();
    const { backend: delaying } = await fixture.connect(redis(fixture.server.url, { lockDelay: '5s' }));
    expect(await cost(delaying)).toEqual(await cost(plain));
  });
});
