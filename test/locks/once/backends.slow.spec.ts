/** Once per key, single flight and `onUnavailable` on the server of each backend. */
import { once } from 'node:events';
import { afterAll, afterEach, beforeAll, describe, expect, jest, test } from '@jest/globals';
import { Logger } from '@nestjs/common';
import { LockConfigurationError, LockService, LockTimeoutError } from 'nestjs-interlock';
import { faulty, type FaultPlan } from 'nestjs-interlock/testing';
import { inTransaction } from '../../support/apps/instances.js';
import { Gate } from '../../support/gate.js';
import { until } from '../../support/until.js';
import { variants } from '../../support/variants.js';
import { BACKENDS } from './backend-targets.js';
import { SERVERS, type TestServer } from './servers.js';

const DAY_MS = 86_400_000;
const week = { within: '7d' } as const;
const ran = (): string => 'ran';
const failure = new Error('the work failed');
const NAMES = [
  'memory',
  'redis',
  ...variants(['postgres', 'mysql', 'mongodb', 'redlock', 'zookeeper', 'etcd'] as const),
] as const;

describe.each(NAMES)('on %s', (name) => {
  let server: TestServer;
  const instances: LockService[] = [];

  async function start(plan?: FaultPlan): Promise<LockService> {
    const backend = BACKENDS[name](server.url);
    const settings = { prefix: 'shop', wait: '1m', callTimeout: '20s', startTimeout: '1m' };
    const locks = new LockService(plan ? faulty(backend, plan) : backend, settings);
    instances.push(locks);
    await locks.start();
    return locks;
  }

  beforeAll(async () => {
    Logger.overrideLogger(false);
    server = await SERVERS[name]();
  });
  afterEach(() => Promise.all(instances.splice(0).map((locks) => locks.stop())));
  afterAll(() => server.stop());

  test('concurrent calls on two instances run once per key', async () => {
    const pair = [await start(), await start()];
    const keys = ['a', 'A', 'é'.repeat(300), ...Array.from({ length: 20 }, (_, nth) => `key:${nth}`)];
    const calls = [...pair, ...pair].flatMap((locks) => keys.map((key) => locks.once(key, week, () => key)));
    expect((await Promise.all(calls)).filter((key) => key !== undefined).sort()).toEqual(keys.toSorted());
  });

  test('the longest marker outlives its instance, is no lock, and can be cleared', async () => {
    const longestMs = 365 * DAY_MS;
    const first = await start();
    await expect(first.once('long', { within: longestMs + 1 }, ran)).rejects.toThrow(LockConfigurationError);
    await first.once('long', { within: longestMs }, ran);
    await first.stop();

    const locks = await start();
    expect(await locks.once('long', week, ran)).toBeUndefined();
    expect((await locks.inspectOnce('long'))?.expiresInMs).toBeGreaterThan(longestMs - DAY_MS);
    const listed: unknown[] = [];
    for await (const lock of locks.list()) listed.push(lock);
    for await (const page of locks.onServer.keys('')) listed.push(...page);
    expect([listed, await locks.inspect('long')]).toEqual([[], null]);
    expect(await locks.clearOnce('long')).toBe(true);
    expect(await locks.once('long', week, ran)).toBe('ran');
  });

  test('a call that hangs is listed on another instance, which releases it by that name', async () => {
    const [web, operator] = [await start(), await start()];
    const evicted = web.once('hung:é', week, ({ signal }) => once(signal, 'abort'));
    const isListed = async (): Promise<boolean> =>
      (await operator.list('~once:').next()).value?.name === '~once:hung:é';
    await until(isListed, 'the call is listed', undefined, 200);
    expect(await operator.forceRelease('~once:hung:é')).toBe(true);
    await evicted;
    expect(await operator.once('hung:é', week, ran)).toBe('ran');
  });

  test('a marker expires without its instance', async () => {
    const first = await start();
    await first.once('short', { within: '1s' }, ran);
    await first.stop();
    const locks = await start();
    await until(
      async () => (await locks.once('short', week, ran)) === 'ran',
      'the work runs again',
      undefined,
      100,
    );
  });

  test.each([
    ['commits', undefined],
    ['rolls back', 'ran'],
  ])('a duplicate waits for a transaction that %s', async (outcome, expected) => {
    const [first, second] = [await start(), await start()];
    const [returned, end] = [new Gate(), new Gate()];
    const transaction = inTransaction(async () => {
      await first.once(outcome, week, ran);
      returned.open();
      await end.opened;
      if (expected) throw failure;
    }).catch(() => undefined);
    await returned.opened;
    await expect(second.once(outcome, { ...week, wait: 0 }, ran)).rejects.toThrow(LockTimeoutError);
    const queued = new Gate();
    second.events$.subscribe(({ type }) => type === 'waiting' && queued.open());
    const duplicate = second.once(outcome, week, ran);
    await queued.opened;
    end.open();
    await transaction;
    expect(await duplicate).toBe(expected);
  });

  test.each(['claim', 'release'] as const)(
    'a marker survives the cleanup after a lost response to its %s',
    async (method) => {
      const locks = await start({ call: 1, method, fault: 'after' });
      expect(await locks.once(`lost:${method}`, week, ran)).toBe('ran');
      await until(() => locks.pendingCleanups === 0, 'the cleanup ends');
      expect(await (await start()).once(`lost:${method}`, week, ran)).toBeUndefined();
    },
  );

  test('1,000 callers on two instances share one load', async () => {
    const pair = [await start(), await start()];
    let stored: string | undefined;
    const queued = new Gate();
    for (const { events$ } of pair) events$.subscribe(({ type }) => type === 'waiting' && queued.open());
    const load = jest.fn(() => queued.opened.then(() => (stored = 'value')));
    const calls = pair.flatMap((locks) =>
      Array.from({ length: 500 }, () =>
        locks.singleFlight('token', { cached: () => stored, ttl: '30s' }, load),
      ),
    );
    expect(new Set(await Promise.all(calls))).toEqual(new Set(['value']));
    expect(load).toHaveBeenCalledTimes(1);
    expect(await pair[0]?.inspect('~flight:token')).toBeNull();
  });

  // last, because it stops the server
  if (name !== 'memory')
    test('onUnavailable answers without the server, however long the wait', async () => {
      const locks = new LockService(BACKENDS[name](server.url), {
        prefix: 'interlock',
        wait: Infinity,
        startTimeout: '1m',
        shutdownTimeout: 0,
      });
      instances.push(locks);
      await locks.start();
      await server.stop();
      server = await SERVERS.memory();
      expect(await locks.once('down', { ...week, onUnavailable: () => 'fallback' }, ran)).toBe('fallback');
      expect(
        await locks.singleFlight('down', { cached: () => null, wait: Infinity, onUnavailable: 'run' }, ran),
      ).toBe('ran');
    });
});
