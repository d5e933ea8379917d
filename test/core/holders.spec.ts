import { AsyncResource } from 'node:async_hooks';
import { describe, expect, it, jest, afterEach, beforeEach } from '@jest/globals';
import { Logger } from '@nestjs/common';
import { memory, MemoryServer } from '../../lib/backends/memory/index.js';
import { LockConfigurationError, LockTimeoutError } from '../../lib/common/errors/errors.js';
import type { ForceReleaseOptions } from '../../lib/core/holders/lock-info.js';
import type { LockSettings } from '../../lib/core/input/settings.js';
import { LockService } from '../../lib/locks/lock.service.js';
import { runtimeOf } from '../../lib/locks/runtime-of.js';
import { MemoryReportStore } from '../../lib/storage/reports/memory-report-store.js';
import { BackendError } from '../../lib/spi/backend-error.js';
import type { LockBackend } from '../../lib/spi/lock-backend.js';
import { ManualClock } from '../../lib/testing/manual-clock.js';
import { changed } from '../support/apps/rig.js';

let clock: ManualClock;
let server: MemoryServer;
let services: LockService[];
let warnings: string[];

beforeEach(() => {
  clock = new ManualClock(10_000);
  server = new MemoryServer({ clock });
  services = [];
  warnings = [];
  jest.spyOn(Logger.prototype, 'warn').mockImplementation((line) => void warnings.push(String(line)));
});

afterEach(async () => {
  for (const locks of services) await locks.stop();
  jest.restoreAllMocks();
  await clock.advance(5_000); // ends the sleeps of the tests
  expect(clock.pendingTimers).toBe(0);
});

async function instance(
  identity: string,
  methods: object = {},
  settings: LockSettings = {},
): Promise<LockService> {
  const locks = new LockService(changed(memory({ server }), methods as Partial<LockBackend>), {
    clock,
    identity,
    ...settings,
  });
  services.push(locks);
  await locks.start();
  return locks;
}

/** Like a third-party backend, it neither writes nor reads reports. */
const WITHOUT_REPORTS = { link: undefined };
const forever = (): Promise<never> => new Promise(() => {});
const failureOf = (call: Promise<unknown>): Promise<unknown> =>
  call.then(() => undefined).catch((error: unknown) => error);
const lines = (part: string): string[] => warnings.filter((line) => line.includes(part));

function sleep(ms: number): Promise<void> {
  return new Promise((resolve) => {
    clock.setTimer(resolve, ms);
  });
}

function checkout(locks: LockService, key: string): void {
  void failureOf(locks.using(key, forever));
}

/** The ways in which a caller holds one key while it asks for another. */
const TRANSFERS = {
  using: (locks: LockService, from: string, to: string) =>
    locks.using(from, async () => {
      await sleep(10);
      await locks.using(to, forever);
    }),
  acquire: async (locks: LockService, from: string, to: string) => {
    await using _from = await locks.acquire(from);
    await sleep(10);
    await using _to = await locks.acquire(to);
    await forever();
  },
  tryAcquire: async (locks: LockService, from: string, to: string) => {
    await using _from = await locks.tryAcquire(from);
    await sleep(10);
    await using _to = await locks.acquire(to);
    await forever();
  },
  'a request': (locks: LockService, from: string, to: string) =>
    locks.scope(async () => {
      await locks.using(from, { holdUntil: 'request' }, () => sleep(10));
      await locks.using(to, forever);
    }),
};

describe('the details of a holder', () => {
  it('reach another instance after two seconds, with the readable key', async () => {
    const [web, operator] = [await instance('web'), await instance('operator')];
    checkout(web, 'city:Zürich');
    await clock.advance(1_900);
    expect((await operator.inspect('city:Zürich'))?.holders[0]).not.toHaveProperty('details');
    await clock.advance(1_200_000);
    const { value: listed } = await operator.list().next();
    expect(listed).toMatchObject({ key: expect.stringMatching(/^city:Z_rich~/), name: 'city:Zürich' });
    expect(JSON.parse(JSON.stringify(listed?.holders[0]))).toHaveProperty('details', {
      site: expect.stringMatching(/\(holders\.spec\.ts:\d+\), called by .*checkout/),
      heldMs: 1_201_900,
      renews: true,
      waitsFor: [],
    });
  });

  it.each(['acquire', 'tryAcquire'] as const)('name the caller of %s', async (method) => {
    const web = await instance('web');
    const reserveSeat = (): Promise<unknown> => web[method]('seat');
    await reserveSeat();
    await clock.advance(3_000);
    expect((await web.inspect('seat'))?.holders[0]?.details?.site).toContain('reserveSeat');
  });

  it('have a sampled call site, marked as a guess, only for keys that are acquired at a high rate', async () => {
    const web = await instance('web');
    for (let n = 0; n < 1_000; n++) await web.using(`cart:${n}`, () => undefined);
    checkout(web, 'cart:unsampled');
    checkout(web, 'stock:1');
    await clock.advance(10);
    checkout(web, 'cart:sampled');
    await clock.advance(3_000);
    const siteOf = async (key: string): Promise<unknown> =>
      (await web.inspect(key))?.holders[0]?.details?.site;
    expect(await siteOf('cart:unsampled')).toMatch(/^probably (?!.*checkout).*holders\.spec\.ts/);
    for (const key of ['stock:1', 'cart:sampled'])
      expect(await siteOf(key)).toMatch(/^(?!probably).*checkout/);
  });

  it('never describe the next holder', async () => {
    const [web, operator] = [await instance('web'), await instance('operator')];
    const first = await web.acquire('k', { renew: false });
    await clock.advance(3_000);
    expect((await operator.inspect('k'))?.holders[0]?.details).toMatchObject({ renews: false });
    await first.release();
    await web.acquire('k');
    expect((await operator.inspect('k'))?.holders[0]).not.toHaveProperty('details');
  });

  it('cost no request for short locks, and one for a long one', async () => {
    const write = jest.spyOn(MemoryReportStore.prototype, 'write');
    const read = jest.spyOn(MemoryReportStore.prototype, 'read');
    const web = await instance('web');
    for (let n = 0; n < 20; n++) {
      void web.using(`order:${n}`, () => sleep(1_500));
      await clock.advance(700);
    }
    await runtimeOf(web).leases.acquire('leader:main', {});
    await clock.advance(60_000);
    expect([write.mock.calls.length, read.mock.calls.length]).toEqual([0, 0]);
    checkout(web, 'long');
    await clock.advance(240_000);
    expect([write.mock.calls.length, read.mock.calls.length]).toEqual([1, 0]);
  });

  it('include a contended lock among more long ones than fit into a report', async () => {
    const [web, other] = [await instance('web'), await instance('other')];
    for (let n = 0; n < 300; n++) checkout(web, `session:${n}`);
    await clock.advance(3_000);
    void failureOf(other.acquire('session:299', { wait: '1m' }));
    await clock.advance(12_000);
    expect((await other.inspect('session:299'))?.holders[0]?.details?.site).toContain('checkout');
  });

  it.each(['web', 'other'])('are in the timeout error of a caller on %s', async (name) => {
    const web = await instance('web');
    checkout(web, 'k');
    await clock.advance(3_000);
    const failure = failureOf((name === 'web' ? web : await instance(name)).acquire('k', { wait: 400 }));
    await clock.advance(400);
    expect(await failure).toBeInstanceOf(LockTimeoutError);
    expect(await failure).toMatchObject({
      holderDetails: { site: expect.stringContaining('checkout'), heldMs: 3_400 },
      message: expect.not.stringContaining('checkout'),
    });
  });

  it('reach callers that do not wait once they are refused repeatedly', async () => {
    const [web, other] = [await instance('web'), await instance('other')];
    checkout(web, 'k');
    await clock.advance(3_000);
    for (let n = 0; n < 2; n++) await failureOf(other.acquire('k', { wait: 0 }));
    await clock.advance(200);
    expect(await failureOf(other.acquire('k', { wait: 0 }))).toHaveProperty('holderDetails.heldMs', 3_200);
  });

  it('survive the unreadable and malformed reports of other writers', async () => {
    const [web, operator] = [await instance('web'), await instance('operator')];
    checkout(web, 'k');
    await clock.advance(3_000);
    const store = new MemoryReportStore(server.link());
    const texts = [
      '{',
      'null',
      '{"ttlMs":1,"body":{"holds":[null,{"key":1}],"waits":[{"key":"k","callers":"x"}]}}',
    ];
    for (const [n, text] of texts.entries()) await store.write('interlock~holders', `n${n}`, text, 60_000);
    const lock = await operator.inspect('k');
    expect(lock?.holders[0]?.details?.heldMs).toBe(3_000);
    expect(lock).not.toHaveProperty('waitingCallers');
  });

  it('are missing, with one warning, if the server refuses reports', async () => {
    const refuse = (): Promise<never> => Promise.reject(new BackendError('permission denied', 'denied'));
    const reports = (): object => ({ read: refuse, write: refuse });
    const [web, operator] = [await instance('web', { reports }), await instance('operator', { reports })];
    checkout(web, 'k');
    await clock.advance(120_000);
    expect((await operator.inspect('k'))?.holders).toEqual([
      expect.not.objectContaining({ details: expect.anything() }),
    ]);
    expect(warnings).toEqual([expect.stringMatching(/reports are refused.*permission denied/)]);
  });
});

describe('waiters', () => {
  it('are counted as callers, across instances', async () => {
    const [a, b, operator] = [await instance('a'), await instance('b'), await instance('operator')];
    checkout(a, 'k');
    await clock.settle();
    for (let n = 0; n < 100; n++) void failureOf((n < 30 ? a : b).acquire('k', { wait: '20s' }));
    await clock.advance(15_000);
    expect(await operator.inspect('k')).toMatchObject({ waiting: 2, waitingCallers: 100 });
    await b.stop();
    await clock.advance(1_000);
    expect(await operator.inspect('k')).toMatchObject({ waiting: 1, waitingCallers: 30 });
    await clock.advance(7_000);
    expect(await operator.inspect('k')).not.toHaveProperty('waitingCallers');
  });

  it('are no longer counted after a shutdown that began while their report was in flight', async () => {
    const store = new MemoryReportStore(server.link());
    let isInFlight = false;
    const write: MemoryReportStore['write'] = async (topic, id, text, ttlMs) => {
      if (text.includes('"callers"')) {
        isInFlight = true;
        await sleep(300);
      }
      await store.write(topic, id, text, ttlMs);
    };
    const reports = (): object => ({ write, read: (topic: string) => store.read(topic) });
    const [a, b, operator] = [await instance('a'), await instance('b', { reports }), await instance('c')];
    checkout(a, 'k');
    await clock.settle();
    void failureOf(b.acquire('k', { wait: '20s' }));
    await clock.advance(600);
    expect(isInFlight).toBe(true);
    await Promise.all([b.stop(), clock.advance(400)]);
    expect(await operator.inspect('k')).not.toHaveProperty('waitingCallers');
  });

  it('are no longer counted after a shutdown, even if the report of their end had failed', async () => {
    const store = new MemoryReportStore(server.link());
    const write = jest.fn(store.write.bind(store));
    const reports = (): object => ({ write, read: (topic: string) => store.read(topic) });
    const [a, b, operator] = [await instance('a'), await instance('b', { reports }), await instance('c')];
    checkout(a, 'k');
    await clock.settle();
    const caller = new AbortController();
    void failureOf(b.acquire('k', { wait: '20s', signal: caller.signal }));
    await clock.advance(600);
    write.mockRejectedValueOnce(new BackendError('no response', 'unknown'));
    caller.abort();
    await clock.advance(2_000);
    expect(await operator.inspect('k')).toHaveProperty('waitingCallers', 1);
    await b.stop();
    await clock.advance(600);
    expect(await operator.inspect('k')).not.toHaveProperty('waitingCallers');
  });
});

describe('a deadlock', () => {
  describe.each(Object.entries(TRANSFERS))('through %s', (_, transfer) => {
    it.each([1, 2])('on %i instances is named by inspect, the log and the error', async (count) => {
      const [a, operator] = [await instance('a'), await instance('operator')];
      const b = count === 1 ? a : await instance('b');
      const failures = [failureOf(transfer(a, 'x', 'y')), failureOf(transfer(b, 'y', 'x'))];
      await clock.advance(3_000);
      const lock = await operator.inspect('y');
      expect(lock?.holders[0]?.details?.waitsFor).toEqual(['x']);
      expect(lock?.deadlock?.cycle.map(({ key }) => key)).toEqual(['y', 'x']);
      expect(lock?.deadlock?.cycle[0]?.fence).toBe(lock?.holders[0]?.fence);
      expect((await operator.contention()).deadlocks).toHaveLength(1);
      await clock.advance(3_000);
      expect(lines('Deadlock: "x"')).toHaveLength(count);
      expect(await failures[0]).toMatchObject({
        deadlock: ['y', 'x'],
        message: expect.stringMatching(/Deadlock: [^"]*$/),
      });
      expect((await operator.contention()).deadlocks).toEqual([]);
    });
  });

  it('is found among three instances, and through a call with several keys', async () => {
    const [a, b, c] = [await instance('a'), await instance('b'), await instance('c')];
    void failureOf(TRANSFERS.using(b, 'y', 'z'));
    void failureOf(TRANSFERS.using(c, 'z', 'x'));
    await clock.settle();
    void failureOf(a.using(['x', 'y'], forever));
    await clock.advance(3_000);
    expect((await a.contention()).deadlocks.map(({ cycle }) => cycle.map(({ key }) => key))).toEqual([
      ['x', 'y', 'z'],
    ]);
  });

  it('is not a chain of waits, nor two calls that start together', async () => {
    const [a, b] = [await instance('a'), await instance('b')];
    void failureOf(a.acquire('x'));
    checkout(b, 'z');
    void failureOf(a.acquire('z'));
    void failureOf(TRANSFERS.using(b, 'y', 'x'));
    await clock.advance(3_000);
    expect((await b.inspect('x'))?.holders[0]?.details?.waitsFor).toEqual([]);
    expect((await b.inspect('y'))?.holders[0]?.details?.waitsFor).toEqual(['x']);
    expect([(await a.contention()).deadlocks, warnings]).toEqual([[], []]);
  });

  it('does not link the callbacks of one interval or socket', async () => {
    const web = await instance('web');
    checkout(web, 'y');
    const socket = new AsyncResource('socket');
    for (const key of ['x', 'y']) {
      socket.runInAsyncScope(() => void failureOf(web.acquire(key)));
      await clock.settle();
    }
    await clock.advance(3_000);
    expect((await web.inspect('x'))?.holders[0]?.details?.waitsFor).toEqual([]);
  });

  it.each([
    ['many keys', (n: number) => `row:${n}`],
    ['one key', () => 'x'],
  ])('is named right after a hot loop over %s', async (_, keyOf) => {
    const [a, b] = [await instance('a'), await instance('b')];
    for (let n = 0; n < 5_000; n++) await (await a.acquire(keyOf(n))).release();
    void failureOf(TRANSFERS.acquire(a, 'x', 'y'));
    void failureOf(TRANSFERS.acquire(b, 'y', 'x'));
    await clock.advance(3_000);
    expect((await a.contention()).deadlocks).toHaveLength(1);
  });

  it('includes a semaphore only if none of its holders can finish', async () => {
    const [a, b] = [await instance('a'), await instance('b')];
    const options = { permits: 2, wait: '1m' } as const;
    const needX = (): Promise<unknown> =>
      a.using('pool', options, () => sleep(10).then(() => a.using('x', { wait: '1m' }, forever)));
    void failureOf(needX());
    void failureOf(
      a.using('pool', options, () => sleep(5_000).then(() => a.using('x', { wait: '1m' }, forever))),
    );
    void failureOf(b.using('x', () => sleep(10).then(() => b.using('pool', options, forever))));
    await clock.advance(4_000);
    expect([(await b.contention()).deadlocks, warnings]).toEqual([[], []]);
    await clock.advance(4_000);
    expect((await b.contention()).deadlocks).toHaveLength(1);
  });
});

describe('a stuck lock', () => {
  /** Calls until the test ends, each as soon as the last has failed. */
  function keepCalling(locks: LockService, key: string, wait: number): void {
    const call = async (): Promise<void> => {
      while ((await failureOf(locks.using(key, { wait }, () => undefined))) instanceof LockTimeoutError)
        if (wait === 0) await sleep(1_000);
    };
    void call();
  }

  it.each([0, 2_000])('is logged with its holder, ever less often, with a wait of %i ms', async (wait) => {
    const [web, other, operator] = [
      await instance('web'),
      await instance('other'),
      await instance('operator'),
    ];
    checkout(web, 'stock:7');
    await clock.settle();
    keepCalling(other, 'stock:7', wait);
    await clock.advance(119_000);
    expect(warnings).toEqual([]);
    await clock.advance(4_000);
    expect(warnings).toEqual([
      expect.stringMatching(/^The lock "stock:7" is stuck: it stays with .*checkout .* on web/),
    ]);
    const [stuck, ...more] = (await operator.contention()).stuck;
    expect([stuck?.lock.key, stuck?.heldMs, more]).toEqual(['stock:7', 123_000, []]);
    expect(stuck?.timeouts).toBeGreaterThan(3);
    expect(other.oldestContendedHoldMs).toBe(123_000);
    await clock.advance(480_000);
    expect(lines('is stuck')).toHaveLength(4);

    expect(await operator.forceRelease('stock:7', { fence: stuck?.holder.fence ?? 0n })).toBe(true);
    expect((await operator.contention()).stuck).toEqual([]);
    await clock.advance(2_000);
    expect(other.oldestContendedHoldMs).toBe(0);
  });

  it('is found behind a holder that publishes nothing', async () => {
    const [old, other] = [await instance('old', WITHOUT_REPORTS), await instance('other')];
    const lease = await old.acquire('k');
    void failureOf(other.acquire('k', { wait: '130s' }));
    await clock.advance(140_000);
    expect(warnings).toEqual([expect.stringMatching(/"k" is stuck: it stays with old for at least 2 min/)]);
    expect((await other.contention()).stuck).toMatchObject([{ holder: { fence: lease.fence }, timeouts: 1 }]);
    await lease.release();
    await clock.advance(6_000);
    expect(other.oldestContendedHoldMs).toBe(0);
  });

  it('is found when callers wait without a limit', async () => {
    const web = await instance('web', WITHOUT_REPORTS);
    checkout(web, 'k');
    await clock.settle();
    void failureOf(web.acquire('k', { wait: Infinity }));
    await clock.advance(115_000);
    expect(warnings).toEqual([]);
    await clock.advance(15_000);
    expect(warnings).toEqual([expect.stringMatching(/"k" is stuck: .*checkout.*1 still waits/)]);
  });

  it('is not a busy key whose holders change', async () => {
    const [a, b] = [await instance('a'), await instance('b')];
    for (let n = 0; n < 40; n++) void failureOf(a.using('k', { wait: Infinity }, () => sleep(4_000)));
    await clock.settle();
    for (let n = 0; n < 75; n++) {
      void failureOf(b.using('k', { wait: '1s' }, () => undefined));
      await clock.advance(2_000);
    }
    expect([warnings, (await b.contention()).stuck]).toEqual([[], []]);
  });

  it('is not a leadership, a lingering lock, or a key that tryAcquire finds busy', async () => {
    const [a, b] = [await instance('a'), await instance('b')];
    await runtimeOf(a).leases.acquire('leader:main', {});
    void failureOf(runtimeOf(b).leases.acquire('leader:main', { wait: '1m' }));
    await a.using('cooldown', { ttl: '5m', minHold: '5m' }, () => undefined);
    keepCalling(b, 'cooldown', 2_000);
    checkout(a, 'report');
    for (let n = 0; n < 15; n++) {
      await clock.advance(10_000);
      expect(await b.tryAcquire('report')).toBeNull();
    }
    expect([warnings, (await a.contention()).stuck, b.oldestContendedHoldMs]).toEqual([[], [], 0]);
  });

  it('among hundreds causes ten lines a minute', async () => {
    const [a, b] = [await instance('a'), await instance('b')];
    for (let n = 0; n < 150; n++) checkout(a, `k:${n}`);
    await clock.advance(120_000);
    for (let n = 0; n < 150; n++) void failureOf(b.acquire(`k:${n}`, { wait: '1s' }));
    await clock.advance(50_000);
    expect(lines('is stuck')).toHaveLength(10);
    expect(warnings[0]).toMatch(/\d+ locks are stuck in all/);
  });
});

describe('the contended keys', () => {
  it('sum the waits and timeouts of all instances for an hour', async () => {
    const [a, b, operator] = [await instance('a'), await instance('b'), await instance('operator')];
    await a.using('quiet', () => undefined);
    void a.using('user:auth0|1', () => sleep(3_000));
    await clock.settle();
    for (const locks of [a, b]) {
      void failureOf(locks.using('user:auth0|1', { wait: '1s' }, () => undefined));
      void locks.using('user:auth0|1', () => undefined);
    }
    await clock.advance(3_540_000);
    expect((await operator.contention()).keys).toEqual([
      {
        key: expect.stringContaining('~'),
        name: 'user:auth0|1',
        waits: 4,
        timeouts: 2,
        totalWaitMs: 8_000,
        maxWaitMs: 3_000,
      },
    ]);
    await clock.advance(120_000);
    expect([(await operator.contention()).keys, (await a.contention()).keys]).toEqual([[], []]);
  });

  it('keep the worst key among thousands', async () => {
    const web = await instance('web');
    const refuse = async (key: string, times: number): Promise<void> => {
      await using _held = await web.acquire(key);
      for (let n = 0; n < times; n++) await failureOf(web.acquire(key, { wait: 0 }));
    };
    await refuse('hot', 3);
    for (let n = 0; n < 1_200; n++) await refuse(`cold:${n}`, 1);
    const { keys } = await web.contention();
    expect([keys.length, keys[0]?.key, keys[0]?.timeouts]).toEqual([20, 'hot', 3]);
  });
});

describe('forceRelease', () => {
  it.each([
    ['its own eviction', {}],
    ['only the required methods', { evictHolder: undefined }],
  ])('with a fence spares the next holder on a backend with %s', async (_, methods) => {
    const [web, operator] = [await instance('web'), await instance('operator', methods)];
    const slow = await web.acquire('k');
    expect(await operator.forceRelease('k', { fence: String(slow.fence) })).toBe(true);
    const healthy = await web.acquire('k');
    expect(await operator.forceRelease('k', { fence: slow.fence })).toBe(false);
    await clock.advance(20_000);
    expect([slow.held, healthy.held]).toEqual([false, true]);
  });

  it('spares a holder that acquires between the inspection and the eviction', async () => {
    const web = await instance('web');
    const slow = await web.acquire('k');
    const healthy = web.acquire('k');
    const inspect = async (key: string): Promise<unknown> => {
      const snapshot = server.inspect(key);
      await slow.release();
      await healthy;
      return snapshot;
    };
    expect(await (await instance('operator', { inspect })).forceRelease('k', { fence: slow.fence })).toBe(
      false,
    );
    await clock.advance(20_000);
    expect((await healthy).held).toBe(true);
  });

  it.each([
    { fence: undefined },
    { fence: '' },
    { fence: '-1' },
    { fence: 2 ** 53 },
    { token: 1n },
    { by: 7 },
  ])('refuses the options %p and evicts no holder', async (options) => {
    const web = await instance('web');
    const lease = await web.acquire('k');
    await expect(web.forceRelease('k', options as ForceReleaseOptions)).rejects.toThrow(
      LockConfigurationError,
    );
    expect(await lease.release()).toBe(true);
  });

  it("names the operator in the holder's log, and not for a later loss", async () => {
    const [web, operator] = [await instance('web'), await instance('cli:7')];
    const first = await web.acquire('k');
    await operator.forceRelease('k');
    await clock.advance(6_000);
    const second = await web.acquire('k');
    await operator.forceRelease('k', { fence: second.fence, by: 'ada' });
    await clock.advance(6_000);
    const third = await web.acquire('k');
    server.evict('interlock:k');
    await clock.advance(6_000);
    expect(warnings).toEqual([
      expect.stringContaining(`(fence ${first.fence}) was lost: an operator (cli:7) released it.`),
      expect.stringContaining(`(fence ${second.fence}) was lost: an operator (ada) released it.`),
      `The lock "k" (fence ${third.fence}) was lost: it has expired on the server, or was removed there.`,
    ]);
  });

  it('is logged by a holder that learns of it only at its release', async () => {
    const [web, operator] = [await instance('web'), await instance('operator', { evictHolder: undefined })];
    const lease = await web.acquire('k');
    await operator.forceRelease('k', { fence: lease.fence });
    expect(await lease.release()).toBe(false);
    await clock.settle();
    expect(lines('an operator (operator) released it')).toHaveLength(1);
  });

  it('delays a shutdown until the loss is logged', async () => {
    const reports = () => ({ read: () => sleep(200).then(() => []), write: () => Promise.resolve() });
    const web = await instance('web', { reports });
    const lease = await web.acquire('k');
    server.evict('interlock:k');
    await lease.release();
    const loggedAtStop = web.stop().then(() => lines('was lost'));
    await clock.advance(200);
    expect(await loggedAtStop).toHaveLength(1);
  });
});

describe('a release that succeeds only in the background', () => {
  const DENIED = new BackendError('connection refused', 'denied');
  const UNKNOWN = new BackendError('connection reset', 'unknown');

  /** Its releases fail with `outage.error`, for as long as that is set. */
  async function releaseInOutage(error: Error, methods: object = {}, failsAfterMs = 0) {
    const outage: { error?: Error } = { error };
    const release: LockBackend['release'] = async ({ claim }) => {
      const failure = outage.error;
      if (failure) await sleep(failsAfterMs);
      if (failure) throw failure;
      return server.evict(claim.key) ? 'released' : 'gone';
    };
    const web = await instance('web', { release, ...methods });
    const ends: string[] = [];
    const lease = await web.acquire('k', { ttl: '30s', renew: false });
    await clock.advance(10_000);
    web.events$.subscribe(({ type }) => void (/lost|released/.test(type) && ends.push(type)));
    const failure = failureOf(lease.release());
    await clock.advance(2_000);
    expect(await failure).toMatchObject({ name: 'LockUnavailableError' });
    return { web, outage, ends };
  }

  it.each([
    ['at once', 0],
    ['only after the call has timed out', 600],
  ])(
    'logs the loss of a lock that is gone within its lease, if each earlier attempt was denied %s',
    async (_, ms) => {
      const { outage, ends } = await releaseInOutage(DENIED, {}, ms);
      await (await instance('operator')).forceRelease('k');
      delete outage.error;
      await clock.advance(5_000);
      expect(lines('was lost')).toEqual([expect.stringContaining('an operator (operator) released it')]);
      expect(ends).toEqual(['released']);
    },
  );

  it('delays a shutdown until that loss is logged', async () => {
    const reports = () => ({ read: () => sleep(200).then(() => []), write: () => Promise.resolve() });
    const { web, outage } = await releaseInOutage(DENIED, { reports });
    server.evict('interlock:k');
    delete outage.error;
    const loggedAtStop = web.stop().then(() => lines('was lost'));
    await clock.advance(200);
    expect(await loggedAtStop).toHaveLength(1);
  });

  it('logs no loss of a lock that was still held', async () => {
    const { web, outage } = await releaseInOutage(DENIED);
    delete outage.error;
    await clock.advance(5_000);
    expect([await web.inspect('k'), lines('was lost')]).toEqual([null, []]);
  });

  it.each([
    ['the first attempt may have released it', UNKNOWN, DENIED, 3_000],
    ['an attempt in the background may have released it', DENIED, UNKNOWN, 3_000],
    ['its lease has expired meanwhile', DENIED, DENIED, 20_000],
  ])('logs no loss if %s', async (_, first, later, laterMs) => {
    const { web, outage } = await releaseInOutage(first);
    outage.error = later;
    await clock.advance(laterMs);
    server.evict('interlock:k');
    delete outage.error;
    const cleanups: string[] = [];
    web.events$.subscribe(({ type }) => void cleanups.push(type));
    await clock.advance(5_000);
    expect([cleanups, lines('was lost')]).toEqual([['cleanup-paid'], []]);
  });
});
