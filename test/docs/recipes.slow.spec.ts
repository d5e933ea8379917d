/** Runs the guides' recipes, as they are printed, under concurrency, failure and a crash. */
import { afterAll, afterEach, beforeAll, describe, expect, jest, test } from '@jest/globals';
import type { Type } from '@nestjs/common';
import { Test } from '@nestjs/testing';
import { Redis } from 'ioredis';
import { JobService, LockModule, LockService, trackTransaction } from 'nestjs-interlock';
import { redis } from 'nestjs-interlock/redis';
import { LockDriver, provideLocks } from 'nestjs-interlock/testing';
import { sleep } from '../../lib/common/time/timeouts.js';
import type { Instance } from '../models/jobs/cluster.js';
import { ClusterFixture } from '../jobs/support/cluster-fixture.js';
import { RedisServer } from '../support/servers/redis-server.js';
import { until } from '../support/until.js';
import { importSnippet } from './import-snippet.js';

interface Tokens {
  accessToken(account: string): Promise<string>;
  exchange(refreshToken: string | null): Promise<{ access: string; refresh: string; expiresIn: number }>;
  onApplicationShutdown(): void;
}

interface EditLocks {
  open(page: string): Promise<string | undefined>;
  heartbeat(handle: string): Promise<void>;
  close(handle: string): Promise<void>;
}

interface PartnerApi {
  get(url: string): Promise<unknown>;
}

const { Tokens } = await importSnippet<{ Tokens: new (locks: LockService) => Tokens }>(
  'single-flight',
  'Refresh an OAuth token without a race',
);
const { rates } = await importSnippet<{
  rates: (locks: LockService, cache: Redis, query: () => Promise<string>) => Promise<string>;
}>('single-flight', 'Prevent a cache stampede');
const { remind } = await importSnippet<{
  remind: (locks: LockService, customer: string) => Promise<string | undefined>;
}>('once-per-key', 'At most once an hour');
const { PartnerApi } = await importSnippet<{ PartnerApi: Type<PartnerApi> }>(
  'recipes',
  'Rate limit calls to a partner API',
);
const { EditLocks } = await importSnippet<{ EditLocks: new (locks: LockService) => EditLocks }>(
  'recipes',
  'Edit lock',
);
const { Billing, BillingJobs } = await importSnippet<{
  Billing: Type<{ charge(): Promise<string> }>;
  BillingJobs: Type;
}>('stored-jobs', 'Use a request-scoped tenant in a job');

const times = <T>(length: number, call: () => T): T[] => Array.from({ length }, call);
const inTransaction = <T>(work: () => Promise<T>): Promise<T> =>
  trackTransaction({ connection: {}, transaction: (run) => run(undefined) }, work);

/** The shortest time in which six calls have started. */
function shortestSpanOfSix(startsMs: readonly number[]): number {
  return Math.min(...startsMs.slice(5).map((ms, index) => ms - (startsMs[index] ?? NaN)));
}

afterEach(() => void jest.restoreAllMocks());

describe('on Redis', () => {
  let server: RedisServer;
  const cleanups: (() => unknown)[] = [];

  beforeAll(async () => {
    server = await RedisServer.start();
    process.env['REDIS_URL'] = server.url;
  });
  afterEach(() => Promise.all(cleanups.splice(0).map((cleanup) => cleanup())));
  afterAll(() => server.stop());

  function startLocks(): LockService {
    const locks = new LockService(redis(server.url), {
      prefix: 'interlock',
      callTimeout: '20s',
    });
    cleanups.push(() => locks.stop());
    return locks;
  }

  test('the token recipe sends each refresh token once, and recovers from a failed refresh', async () => {
    const sent: (string | null)[] = [];
    let isDown = false;
    const instances = times(2, () => new Tokens(startLocks()));
    for (const tokens of instances) {
      cleanups.push(() => tokens.onApplicationShutdown());
      tokens.exchange = async (refreshToken) => {
        if (isDown) throw new Error('the provider is down');
        const count = sent.push(refreshToken);
        return { access: `access-${count}`, refresh: `refresh-${count}`, expiresIn: 3_600 };
      };
    }
    const afterExpiry = async (): Promise<string[]> => {
      await server.call('DEL', 'access:ada');
      const calls = instances.flatMap((tokens) => times(10, () => tokens.accessToken('ada').catch(String)));
      return [...new Set(await Promise.all(calls))];
    };
    await server.call('SET', 'refresh:ada', 'refresh-0');

    expect(await afterExpiry()).toEqual(['access-1']);
    isDown = true;
    expect(await afterExpiry()).toEqual(['Error: the provider is down']);
    isDown = false;
    expect(await afterExpiry()).toEqual(['access-2']);
    expect(sent).toEqual(['refresh-0', 'refresh-1']);
  });

  test('the cache recipe queries once for two instances, and also while the lock server is down', async () => {
    const cache = new Redis(server.url);
    const driver = new LockDriver();
    cleanups.push(
      () => cache.disconnect(),
      () => driver.locks.stop(),
    );
    const query = jest.fn(async () => '1.08');
    const calls = times(2, startLocks).flatMap((locks) => times(10, () => rates(locks, cache, query)));
    expect([...new Set(await Promise.all(calls))]).toEqual(['1.08']);
    expect(query).toHaveBeenCalledTimes(1);

    await cache.del('rates');
    driver.goDown();
    expect(await rates(driver.locks, cache, async () => '1.09')).toBe('1.09');
    driver.comeUp();
  });

  test('the once-an-hour recipe skips a second call, in the same transaction and after a restart', async () => {
    const remindOnNewInstance = async (...customers: string[]): Promise<unknown[]> => {
      const locks = startLocks();
      const results: unknown[] = [];
      await inTransaction(async () => {
        for (const customer of customers) results.push(await remind(locks, customer));
      });
      await locks.stop();
      return results;
    };

    expect(await remindOnNewInstance('7', '7')).toEqual(['Reminded 7', undefined]);
    expect(await remindOnNewInstance('7', '8')).toEqual([undefined, 'Reminded 8']);
  });

  test('the tenant recipe gives each run its own tenant, from a provider of another module', async () => {
    const charge = jest.spyOn(Billing.prototype as InstanceType<typeof Billing>, 'charge');
    const app = await Test.createTestingModule({
      imports: [
        LockModule.forRoot({
          backend: redis(server.url),
          prefix: 'interlock',
          callTimeout: '20s',
        }),
        { module: class BillingModule {}, providers: [Billing] },
      ],
      providers: [BillingJobs],
    }).compile();
    cleanups.push(() => app.close());
    const jobs = (await app.init()).get(JobService);
    const at = new Date();

    await Promise.all(
      ['a', 'b', 'c'].map((tenant) => jobs.schedule(tenant, { handler: 'billing', at, data: { tenant } })),
    );
    await until(() => charge.mock.results.length === 3, 'three runs');

    const results = await Promise.all(charge.mock.results.map(({ value }) => value));
    expect(new Set(results)).toEqual(new Set(['Charged a', 'Charged b', 'Charged c']));
  });

  test('the partner recipe spreads the calls of two instances', async () => {
    jest.spyOn(globalThis, 'fetch').mockImplementation(async () => Response.json('ok'));
    const apis = times(2, () => provideLocks(new PartnerApi(), startLocks()));
    const startMs = performance.now();

    const results = await Promise.all(apis.flatMap((api) => times(6, () => api.get('/'))));

    expect(results).toEqual(times(12, () => 'ok'));
    // A lower bound, which a slow machine cannot break: the eleventh call waits for two rounds.
    expect(performance.now() - startMs).toBeGreaterThan(2_000);
  });
});

describe('the partner recipe, on a manual clock', () => {
  const fixture = new ClusterFixture();

  /** Replaces the partner, which takes 200 ms and fails for the URL `/broken`. Returns the times of its calls. */
  function mockPartner(instances: readonly Instance[]): number[] {
    const startsMs: number[] = [];
    jest.spyOn(globalThis, 'fetch').mockImplementation(async (url) => {
      const caller = instances.find(({ name }) => url === name) ?? instances[0];
      startsMs.push(Date.now());
      if (caller) await sleep(caller, 200);
      return Response.json('ok', { status: url === '/broken' ? 500 : 200 });
    });
    return startsMs;
  }

  const startTwo = async (): Promise<[Instance, Instance]> => [
    await fixture.start(() => [PartnerApi]),
    await fixture.start(() => [PartnerApi]),
  ];
  const burst = (instance: Instance, count: number, url = instance.name): Promise<unknown[]> =>
    Promise.all(times(count, () => instance.app.get(PartnerApi).get(url).catch(String)));

  test('serves a burst of 300 callers, five at a time', async () => {
    const instances = await startTwo();
    const startsMs = mockPartner(instances);

    const results = Promise.all(instances.map((instance) => burst(instance, 150)));
    await fixture.pass(72_000);

    expect(startsMs).toHaveLength(300);
    expect((await results).flat()).toEqual(times(300, () => 'ok'));
    expect(shortestSpanOfSix(startsMs)).toBeGreaterThanOrEqual(1_200);
    expect(fixture.logged).toEqual([]);
  });

  test('counts failed calls, and fails only their callers', async () => {
    const instances = await startTwo();
    const startsMs = mockPartner(instances);

    const results = Promise.all([burst(instances[0], 10, '/broken'), burst(instances[1], 10)]);
    await fixture.pass(5_000);

    expect(await results).toEqual([
      times(10, () => 'Error: The partner responded with 500'),
      times(10, () => 'ok'),
    ]);
    expect(shortestSpanOfSix(startsMs)).toBeGreaterThanOrEqual(1_200);
  });

  test('serves the other instance after a crash of the one that holds all permits', async () => {
    const instances = await startTwo();
    const [crashing, surviving] = instances;
    const startsMs = mockPartner([surviving, crashing]);
    void burst(crashing, 20);
    await fixture.pass(100);
    expect(startsMs).toHaveLength(5);

    crashing.crash();
    const results = burst(surviving, 20);
    await fixture.pass(40_000);

    expect(startsMs).toHaveLength(25);
    expect(await results).toEqual(times(20, () => 'ok'));
    expect(shortestSpanOfSix(startsMs)).toBeGreaterThanOrEqual(1_200);
  });

  test('counts each call of a transaction', async () => {
    const driver = new LockDriver();
    const api = provideLocks(new PartnerApi(), driver.locks);
    const fetched = jest.spyOn(globalThis, 'fetch').mockImplementation(async () => Response.json('ok'));

    const done = inTransaction(async () => {
      for (let call = 0; call < 8; call++) await api.get('/');
    });
    await driver.advance(1_100);
    expect(fetched).toHaveBeenCalledTimes(5);
    await driver.advance(200);

    await done;
    await driver.locks.stop();
  });
});

describe('the edit lock recipe', () => {
  const fixture = new ClusterFixture();

  test('admits one editor through a deployment, until it closes or its heartbeats end', async () => {
    const [old, next] = [await fixture.start(), await fixture.start()];
    const [here, there] = [new EditLocks(next.locks), new EditLocks(old.locks)];
    const handle = String(await there.open('1'));
    for (const editLocks of [here, there, here, there, here, there]) {
      await fixture.pass(10_000);
      expect(await editLocks.open('1')).toBeUndefined();
      await editLocks.heartbeat(handle);
    }
    await fixture.cluster.stop(old);
    expect(await here.open('1')).toBeUndefined();

    await here.close(handle);
    const second = String(await here.open('1'));
    await here.heartbeat(second);
    await fixture.pass(30_001);

    await expect(here.heartbeat(second)).rejects.toMatchObject({ code: 'LOCK_LOST' });
    expect([await here.open('1'), fixture.logged]).toEqual([expect.any(String), []]);
  });
});
