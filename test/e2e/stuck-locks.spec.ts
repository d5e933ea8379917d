/** Each alarm about a holder, both ways: it is raised for the fault, and never for healthy work. */
import { afterEach, beforeEach, describe, expect, it, jest } from '@jest/globals';
import { Test, type TestingModule } from '@nestjs/testing';
import {
  Locked,
  LockModule,
  LockService,
  memory,
  MemoryServer,
  OncePerKey,
  trackTransaction,
  type LockInfo,
  type LockOptions,
} from 'nestjs-interlock';
import { ManualClock } from 'nestjs-interlock/testing';
import { printedKey } from '../../lib/core/holders/holder-text.js';
import { BackendError } from '../../lib/spi/backend-error.js';
import { MemoryReportStore } from '../../lib/storage/reports/memory-report-store.js';
import { recordLog } from '../support/apps/log-recorder.js';

type Work = () => Promise<unknown>;

class Shop {
  @Locked('export:<0>', { wait: 0, atMost: '15m' })
  async export(_id: number, work: Work): Promise<void> {
    await work();
  }

  @Locked('stock:<0>', { wait: '1s' })
  async reserve(_id: number, work: Work): Promise<void> {
    await work();
  }

  @OncePerKey('webhook:<0>', { within: '1h', wait: '1s' })
  async webhook(_id: number, work: Work): Promise<void> {
    await work();
  }
}

const log = recordLog();
const apps: TestingModule[] = [];
let clock: ManualClock;
let server: MemoryServer;
let web: Instance;
let other: Instance;

type Instance = Awaited<ReturnType<typeof start>>;

async function start(identity: string) {
  const backend = memory({ server });
  const imports = [LockModule.forRoot({ strict: true, identity, clock, backend })];
  const app = await Test.createTestingModule({ imports, providers: [Shop] }).compile();
  apps.push(await app.init());
  return { backend, locks: app.get(LockService), shop: app.get(Shop) };
}

beforeEach(async () => {
  clock = new ManualClock(10_000);
  server = new MemoryServer({ clock });
  [web, other] = [await start('web'), await start('other')];
});

afterEach(async () => {
  for (const app of apps.splice(0)) await Promise.all([app.get(LockService).stop(), clock.advance(1_000)]);
});

const hang = (): Promise<never> => new Promise(() => {});
const finish = async (): Promise<void> => undefined;
const inBackground = (call: Promise<unknown>): void => void call.catch(() => undefined);
const stuckLines = (): string[] => log.warn.filter((line) => line.includes('is stuck'));
const stuckKeys = async (): Promise<string[]> =>
  (await other.locks.contention()).stuck.map(({ lock }) => lock.key);
const sleep = (ms: number): Promise<void> =>
  new Promise((resolve) => {
    clock.setTimer(resolve, ms);
  });
const inTransaction = (work: Work): Promise<unknown> =>
  trackTransaction({ connection: server, transaction: (body) => body({}) }, work);

/** Makes a call every second. */
async function keepCalling(seconds: number, call: Work): Promise<void> {
  await clock.settle();
  for (let second = 0; second < seconds; second++) {
    inBackground(call());
    await clock.advance(1_000);
  }
}

async function listed(): Promise<LockInfo[]> {
  const locks: LockInfo[] = [];
  for await (const lock of other.locks.list()) locks.push(lock);
  return locks;
}

async function expectNoAlarm(): Promise<void> {
  const ages = [web, other].map(({ locks }) => locks.oldestContendedHoldMs);
  expect([log.warn, await stuckKeys(), ages]).toEqual([[], [], [0, 0]]);
}

describe('a holder within its atMost', () => {
  it('is not stuck for callers on any instance until the limit has passed', async () => {
    inBackground(web.shop.export(1, hang));
    const click = (): Promise<unknown> => Promise.all([web, other].map(({ shop }) => shop.export(1, finish)));
    await keepCalling(1, click);
    await clock.advance(860_000);
    await keepCalling(30, click);
    await expectNoAlarm();
    await keepCalling(30, click);
    expect(stuckLines()).toEqual(Array(2).fill(expect.stringMatching(/Shop\.export on web(?!.*atMost)/)));
    expect([...other.locks.monitor.oldestContendedHoldsMs]).toEqual([['export:<0>', 921_000]]);
  });

  it('covers the locks that it acquires, until it returns', async () => {
    inBackground(web.shop.export(1, () => web.locks.acquire('stock:1').then(() => sleep(50_000))));
    await keepCalling(1, () => other.locks.acquire('stock:1', { wait: Infinity }));
    await clock.advance(45_000);
    await expectNoAlarm();
    await clock.advance(25_000);
    expect(await stuckKeys()).toEqual(['stock:1']);
  });

  it('is not stuck among more holds than fit into a report, where a hung one is still found', async () => {
    for (let id = 0; id < 250; id++) inBackground(web.shop.export(id, hang));
    inBackground(web.shop.reserve(1, hang));
    await keepCalling(1, () => Promise.all([other.shop.export(249, finish), other.shop.reserve(1, finish)]));
    await clock.advance(45_000);
    expect(log.warn).toEqual([expect.stringContaining('"stock:1" is stuck: it stays with Shop.reserve')]);
  });

  it('is not stuck because one read of the reports has failed', async () => {
    jest
      .spyOn(MemoryReportStore.prototype, 'read')
      .mockRejectedValueOnce(new BackendError('no response', 'unknown'));
    inBackground(web.shop.export(1, hang));
    await keepCalling(1, () => other.shop.export(1, finish));
    await clock.advance(45_000);
    await expectNoAlarm();
  });

  it('is still reported in a deadlock', async () => {
    for (const [id, { shop, locks }] of [web, other].entries())
      inBackground(shop.export(id, () => sleep(10).then(() => locks.using(`export:${1 - id}`, hang))));
    await clock.advance(4_000);
    expect(log.warn).toEqual(Array(2).fill(expect.stringContaining('Deadlock: ')));
  });
});

describe('a once-per-key call', () => {
  it('that hangs is stuck and listed with its method, and is released by that name', async () => {
    inBackground(web.shop.webhook(1, hang));
    await keepCalling(15, () => other.shop.webhook(1, finish));
    expect(log.warn).toEqual([
      expect.stringContaining('"~once:webhook:1" is stuck: it stays with Shop.webhook'),
    ]);
    expect(await stuckKeys()).toEqual(['~once:webhook:1']);
    expect(await listed()).toMatchObject([{ holders: [{ details: { site: 'Shop.webhook' } }] }]);
    expect(await other.locks.forceRelease('~once:webhook:1')).toBe(true);
    expect(await other.locks.inspectOnce('webhook:1')).toBeNull();
  });

  it('that has succeeded is not reported, and no release clears its marker', async () => {
    inBackground(web.shop.webhook(1, () => sleep(5_000)));
    await keepCalling(4, () => other.shop.webhook(1, finish));
    const { fence } = (await listed())[0]!.holders[0]!;
    await keepCalling(20, () => other.shop.webhook(1, finish));
    await expectNoAlarm();
    expect(await listed()).toEqual([]);
    for (const options of [{}, { fence }])
      expect(await other.locks.forceRelease('~once:webhook:1', options)).toBe(false);
    expect(await other.locks.inspectOnce('webhook:1')).toHaveProperty('state', 'done');
  });
});

describe.each(['the same', 'another'])('a load that hangs, with callers on %s instance,', (where) => {
  function refreshToken({ locks }: Instance, wait: number): Promise<unknown> {
    return locks.singleFlight('token', { cached: () => undefined, wait }, hang);
  }

  it.each([
    [0, { timeouts: 40 }],
    [1_000, { timeouts: 40 }],
    [Infinity, { lock: { waitingCallers: 40 } }],
  ])('is stuck with its caller and all that wait for %d ms', async (wait, counts) => {
    const callers = where === 'another' ? other : web;
    inBackground(refreshToken(web, Infinity));
    await keepCalling(40, () => refreshToken(callers, wait));
    expect(log.warn).toEqual([expect.stringMatching(/"~flight:token" is stuck: .*refreshToken/)]);
    const { stuck, keys } = await callers.locks.contention();
    expect(stuck).toMatchObject([counts]);
    expect(keys).toMatchObject(wait === Infinity ? [] : [{ waits: 40, timeouts: 40 }]);
  });
});

it('shows every kind of holder with its caller, under a name that releases it', async () => {
  function holdEveryKind(key: string): void {
    inBackground(web.locks.wrap(hang, key)());
    inBackground(web.locks.once(key, { within: '1h' }, hang));
    inBackground(web.locks.singleFlight(key, { cached: () => undefined }, hang));
  }
  for (const key of ['plain', 'city:Zürich', 'two\nlines', 'x'.repeat(200), 'y'.repeat(300)])
    holdEveryKind(key);
  await clock.advance(3_000);
  const locks = await listed();
  expect(locks.map(({ holders }) => holders[0]?.details?.site)).toEqual(
    Array(15).fill(expect.stringContaining('holdEveryKind')),
  );
  expect(locks.map(printedKey)).toContain('~flight:city:Zürich');
  for (const lock of locks) expect(await other.locks.forceRelease(printedKey(lock))).toBe(true);
  expect(await listed()).toEqual([]);
});

describe('a key with several holders', () => {
  const permit = { permits: 5, wait: 0 };
  const reader = { mode: 'shared', wait: 0 } as const;

  it.each<[string, LockOptions, LockOptions]>([
    ['permits', permit, permit],
    ['readers', reader, { wait: 0 }],
  ])('stays stuck, with one log line, while all its %s hang', async (_, held, wanted) => {
    for (let nth = 0; nth < 5; nth++) await web.locks.acquire('k', held).then(() => clock.advance(2_000));
    const call = (): Promise<unknown> =>
      Promise.all([held, wanted].map((options) => other.locks.using('k', options, finish)));
    await keepCalling(20, call);
    for (let look = 0; look < 30; look++) expect(await keepCalling(1, call).then(stuckKeys)).toEqual(['k']);
    expect(log.warn).toHaveLength(1);
  });

  it('is not stuck while one of its permits changes hands', async () => {
    for (let nth = 0; nth < 4; nth++) await web.locks.acquire('k', permit);
    for (let nth = 0; nth < 20; nth++)
      inBackground(web.locks.using('k', { ...permit, wait: '5m' }, () => sleep(4_000)));
    await keepCalling(60, () => other.locks.using('k', permit, finish));
    expect(log.warn).toEqual([]);
  });
});

describe('a lock that outlives its call', () => {
  it.each([
    ['the open transaction around Shop.reserve', 'reserve'],
    ['the open transaction around Shop.export', 'export'],
    ['the open transaction around Shop.webhook', 'webhook'],
  ] as const)('stays with %s once that has returned', async (site, method) => {
    inBackground(inTransaction(() => web.shop[method](1, () => sleep(4_000)).then(hang)));
    await clock.advance(3_000);
    expect((await listed())[0]?.holders[0]?.details?.site).toBe(`Shop.${method}`);
    await keepCalling(20, () => other.shop[method](1, finish));
    expect(stuckLines()).toEqual([
      expect.stringMatching(new RegExp(`stays with ${site} on web(?!.*atMost)`)),
    ]);
  });

  it('stays with its request', async () => {
    inBackground(web.locks.scope(() => web.locks.using('k', { holdUntil: 'request' }, finish).then(hang)));
    await clock.advance(3_000);
    expect((await listed())[0]?.holders[0]?.details?.site).toMatch(
      /^the unfinished request or scope around /,
    );
  });
});

it('does not let the age of a contended hold grow after its release', async () => {
  inBackground(web.shop.reserve(1, () => sleep(2_000)));
  await keepCalling(1, () => other.shop.reserve(1, finish));
  await clock.advance(8_000);
  expect(other.locks.oldestContendedHoldMs).toBeLessThan(2_000);
});

it('shows a holder as renewing only while it renews', async () => {
  const renews = async (): Promise<unknown> => (await listed())[0]?.holders[0]?.details?.renews;
  await web.locks.acquire('k', { ttl: '1m' });
  for (let look = 0; look < 20; look++) expect(await clock.advance(3_000).then(renews)).toBe(true);
  jest.spyOn(web.backend, 'renew').mockImplementation(hang);
  expect(await clock.advance(35_000).then(renews)).toBe(false);
});

it('downloads no report without contention, however many locks are held', async () => {
  const read = jest.spyOn(MemoryReportStore.prototype, 'read');
  for (let id = 0; id < 500; id++) await (id % 2 ? web : other).locks.acquire(`device:${id}`);
  await clock.advance(20_000);
  expect((await Promise.all(read.mock.results.map(async ({ value }) => value))).flat()).toEqual([]);
});

it('logs the stuck and long-held locks of one method beside a flood from another', async () => {
  const ids = Array.from({ length: 30 }, (_, id) => id);
  for (const id of ids) inBackground(web.shop.reserve(id, hang));
  await keepCalling(1, () => Promise.all(ids.map((id) => other.shop.reserve(id, finish))));
  inBackground(web.shop.webhook(1, hang));
  await keepCalling(20, () => other.shop.webhook(1, finish));
  expect(stuckLines().slice(10)).toEqual([expect.stringContaining('Shop.webhook')]);
  await clock.advance(620_000);
  expect(log.warn).toContainEqual(expect.stringMatching(/"webhook:1".* many times its ttl/));
  expect(log.warn).toContainEqual(expect.stringMatching(/^20 more locks have been held .*"stock:29"/));
});
