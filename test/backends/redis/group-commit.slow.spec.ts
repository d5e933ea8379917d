/** The acquires and releases of a busy process share scripts. */
import { setTimeout as sleep } from 'node:timers/promises';
import { afterAll, afterEach, beforeAll, describe, expect, it, jest } from '@jest/globals';
import { Redis } from 'ioredis';
import { createClient } from 'redis';
import { redis } from '../../../lib/backends/redis/index.js';
import { batchScript } from '../../../lib/backends/redis/scripts/redis-script.js';
import { LockService } from '../../../lib/locks/lock.service.js';
import { claimOf, type ContendedBatching, type ContendedEntry } from '../../../lib/spi/contended-batch.js';
import type { Claim, Grant, LockBackend, PendingClaim } from '../../../lib/spi/lock-backend.js';
import { recordLog } from '../../support/apps/log-recorder.js';
import {
  contendedBatch,
  contendedOutcomes,
  countBatches,
  outcomes,
  times,
} from '../../support/backends/batches.js';
import {
  busy,
  granted,
  listenTo,
  RedisFixture,
  until,
  untilWoken,
} from '../../support/backends/redis-fixture.js';
import { FaultProxy } from '../../support/network/fault-proxy.js';
import { RedisClusterTopology } from '../../support/servers/redis-cluster.js';
import { RedisServer } from '../../support/servers/redis-server.js';

recordLog();

const FENCE = '{trial}:fence';
const closers: (() => unknown)[] = [];
let fixture: RedisFixture;

beforeAll(async () => {
  fixture = await RedisFixture.open('--repl-diskless-sync-delay', '0');
});
afterEach(async () => {
  for (const close of closers.splice(0).reverse()) await close();
  await fixture.clear();
});
afterAll(() => fixture.close());

const claim = (key: string, terms: Partial<Claim> = {}): Claim =>
  fixture.claim({ key: `trial:${key}`, ttlMs: 60_000, ...terms });
const connect = async (backend?: LockBackend) => (await fixture.connect(backend)).backend;
const grantAll = async (backend: LockBackend, claims: Claim[]) =>
  (await contendedBatch(backend, claims)) as Grant[];

async function service(backend: LockBackend): Promise<LockService> {
  const locks = new LockService(backend, { prefix: 'trial', ttl: '5m', wait: '1m', callTimeout: '20s' });
  closers.push(() => locks.stop());
  await locks.start();
  return locks;
}

async function calls(command: string): Promise<number> {
  const stats = await fixture.admin.info('commandstats');
  return Number(new RegExp(`cmdstat_${command}:calls=(\\d+)`).exec(stats)?.[1] ?? 0);
}

describe('a batch', () => {
  it.each([0, 5_000])(
    'stores the same lock as a single claim, with a lockDelay of %i ms',
    async (lockDelay) => {
      const backend = await connect(redis(fixture.server.url, { lockDelay }));
      const terms = [{}, {}, { firm: true }, { firm: true }, { ttlMs: 50_000 }, { ttlMs: 50_000 }];
      const stored = async ({ claim: { key, owner }, fence }: Grant) => [
        (await fixture.admin.get(`{${key}}`))?.replace(owner, 'OWNER').replace(String(fence), 'FENCE'),
        Math.ceil((await fixture.admin.pttl(`{${key}}`)) / 5_000),
      ];
      const together = await grantAll(
        backend,
        terms.map((one, nth) => claim(`a${nth}`, one)),
      );
      const singly = await Promise.all(terms.map((one, nth) => granted(backend, claim(`b${nth}`, one))));
      expect(await Promise.all(together.map(stored))).toEqual(await Promise.all(singly.map(stored)));
    },
  );

  it('issues the tokens that it stores, also across a carry into their high digits', async () => {
    const backend = await connect();
    await fixture.admin.set(FENCE, '8000000009999996', 'PX', 60_000);
    const grants = await grantAll(
      backend,
      times(6, (nth) => claim(`k${nth}`)),
    );
    const next = await granted(backend, claim('next'));
    const fences = [...grants, next].map(({ fence }) => fence);
    expect(new Set(fences).size).toBe(7);
    expect([fences[0], fences.toSorted((a, b) => Number(a - b))]).toEqual([8_000_000_009_999_997n, fences]);
    for (const {
      claim: { key },
      fence,
    } of grants)
      expect((await backend.inspect(key))?.holders[0]?.fence).toBe(fence);
  });

  it('takes the tokens of each prefix from its own counter', async () => {
    const backend = await connect();
    await fixture.admin.set('{trial~once}:fence', '8000000000000000', 'PX', 60_000);
    const claims = [
      claim('a'),
      claim('', { key: 'trial~once:a' }),
      claim('b'),
      claim('', { key: 'trial~once:b' }),
    ];
    const grants = await grantAll(backend, claims);
    expect(grants.map(({ claim: { key }, fence }) => [key, fence > 8e15])).toEqual(
      claims.map(({ key }, nth) => [key, nth % 2 === 1]),
    );
  });

  it('grants no key that is held, read, awaited or claimed twice, and none to an abandoned owner', async () => {
    const [backend, other] = [await connect(), await connect()];
    await granted(other, claim('held'));
    await granted(other, claim('read', { mode: 'shared' }));
    await fixture.admin
      .multi()
      .zadd('{trial:awaited}:line', 1, 'e|nobody|ann')
      .zadd('{trial:awaited}:beat', Date.now() + 2_500, 'e|nobody|ann')
      .pexpire('{trial:awaited}:line', 60_000)
      .pexpire('{trial:awaited}:beat', 60_000)
      .exec();
    const late = claim('late');
    await backend.abandon(late);
    const claims = [...['held', 'read', 'awaited', 'twice', 'twice', 'free'].map((key) => claim(key)), late];
    expect(await contendedOutcomes(backend, claims)).toEqual([
      'busy',
      'busy',
      'busy',
      'granted',
      'busy',
      'granted',
      'skipped',
    ]);
    expect(await contendedOutcomes(backend, [claim('again'), claim('again')])).toEqual(['granted', 'busy']);
  });

  it('queues a claim and wakes a waiter without a further request', async () => {
    const [backend, other] = [await connect(), await connect()];
    const [first, second] = await grantAll(backend, [claim('a'), claim('b')]);
    const [place] = (await contendedBatch(other, [
      claim('a', { queue: true }),
      claim('c', { queue: true }),
    ])) as PendingClaim[];
    const hints = listenTo(place!);
    expect(await contendedOutcomes(backend, [first!, second!])).toEqual(['released', 'released']);
    await untilWoken(hints);
    expect(await place!.retry()).toHaveProperty('fence');
  });

  it('releases only the locks of their owners, and before it claims', async () => {
    const backend = await connect();
    const [stale, own] = await grantAll(backend, [claim('a', { owner: 'ann-1' }), claim('b')]);
    await backend.evict('trial:a');
    const successor = await granted(backend, claim('a', { owner: 'ann-12' }));
    expect(await contendedOutcomes(backend, [claim('b'), stale!, own!])).toEqual([
      'granted',
      'skipped',
      'released',
    ]);
    expect(await backend.release(successor)).toBe('released');
  });

  it('skips a key that holds other data, and applies the rest', async () => {
    const backend = await connect();
    const grants = await grantAll(backend, [claim('a'), claim('b')]);
    await fixture.admin
      .multi()
      .del('{trial:a}')
      .sadd('{trial:a}', 'member')
      .pexpire('{trial:a}', 60_000)
      .exec();
    expect(await contendedOutcomes(backend, [...grants, claim('a'), claim('c')])).toEqual([
      'skipped',
      'released',
      'skipped',
      'granted',
    ]);
  });

  it('joins no wait queue through tryBatch', async () => {
    const backend = await connect();
    await granted(backend, claim('held'));
    expect(await outcomes(backend, [claim('held', { queue: true }), claim('free', { queue: true })])).toEqual(
      ['skipped', 'granted'],
    );
    expect(await busy(backend, claim('held'))).toMatchObject({ busy: { ahead: 0 } });
  });
});

describe('a busy service', () => {
  const cycles = (locks: LockService, callers: number) =>
    Promise.all(
      times(callers, async (nth) => {
        for (let round = 0; round < 5; round++) await locks.using(`k${nth}`, () => undefined);
      }),
    );

  it.each(['a URL', 'ioredis with a keyPrefix', 'node-redis'])('shares scripts, with %s', async (driver) => {
    const { url } = fixture.server;
    const client =
      driver === 'node-redis' ? await createClient({ url }).connect() : new Redis(url, { keyPrefix: 'app:' });
    closers.push(() => ('destroy' in client ? client.destroy() : client.disconnect()));
    const locks = await service(driver === 'a URL' ? redis(url) : redis(client));
    await fixture.admin.config('RESETSTAT');
    await cycles(locks, 64);
    expect([(await fixture.scriptCalls()) < 640 / 4, await fixture.names()]).toEqual([true, []]);
  });

  it.each<[string, (locks: LockService) => Promise<boolean>]>([
    ['a read lock', async (locks) => (await locks.tryAcquire('own', { mode: 'shared' })) !== null],
    ['an exclusive lock', async (locks) => (await locks.tryAcquire('own')) !== null],
    ['an inspection', async (locks) => (await locks.inspect('own')) === null],
  ])('applies a release that is not awaited before %s', async (_, isFree) => {
    const locks = await service(redis(fixture.server.url));
    const lease = await locks.acquire('own');
    const others = cycles(locks, 6);
    const released = lease.release();
    expect(await isFree(locks)).toBe(true);
    await Promise.all([others, released]);
  });

  it('keeps sending the claims of callers that arrive in pairs while responses are late', async () => {
    const proxy = await FaultProxy.to(fixture.server.port);
    closers.push(() => proxy.stop());
    const locks = await service(redis(`redis://127.0.0.1:${proxy.port}`));
    await cycles(locks, 16);
    proxy.pause('replies');
    const leases = [];
    for (let nth = 0; nth < 30; nth++) {
      leases.push(locks.acquire(`a${nth}`), locks.acquire(`b${nth}`));
      await sleep(1);
    }
    expect(locks.unsent).toBe(0);
    proxy.resume();
    await Promise.all(leases);
  });

  it('sends no claim for a caller that gives up while its batch is open', async () => {
    const backend = redis(fixture.server.url);
    const send = jest.spyOn(backend as LockBackend & ContendedBatching, 'tryContendedBatch');
    const locks = await service(backend);
    const stop = new AbortController();
    const others = times(7, (nth) => locks.acquire(`k${nth}`));
    const aborted = locks.acquire('own', { signal: stop.signal });
    stop.abort(new Error('gave up'));
    await expect(aborted).rejects.toThrow('gave up');
    await Promise.all(others);
    expect(send.mock.calls.flat(2).map((entry) => claimOf(entry).key)).toEqual(['trial:k5', 'trial:k6']);
  });

  it('sends no batch for a lone caller, or to a cluster', async () => {
    const cluster = await RedisClusterTopology.start();
    closers.push(() => cluster.stop());
    const backends = [redis(fixture.server.url), redis({ cluster: cluster.nodes })];
    const counts = backends.map(countBatches);
    await cycles(await service(backends[0]!), 1);
    await cycles(await service(backends[1]!), 300);
    expect(counts.map(({ sent }) => sent)).toEqual([0, 0]);
  });

  it('excludes the callers of another service, with increasing tokens', async () => {
    const backends = times(2, () => redis(fixture.server.url));
    const counts = backends.map(countBatches);
    const services = await Promise.all(backends.map(service));
    const [held, fences] = [new Set<string>(), new Map<string, bigint>()];
    const work = (locks: LockService, key: string) =>
      locks.using(key, async ({ fence }) => {
        expect([held.has(key), fence > (fences.get(key) ?? 0n)]).toEqual([false, true]);
        held.add(key);
        fences.set(key, fence);
        await sleep(1);
        held.delete(key);
      });
    await Promise.all(services.flatMap((locks) => times(180, (nth) => work(locks, `k${nth % 60}`))));
    expect(counts.map(({ applied }) => applied > 30)).toEqual([true, true]);
  });

  it.each(['an owned', 'a supplied'])(
    'recovers from a lost response on %s client, and reports no loss',
    async (whose) => {
      const wire = await FaultProxy.to(fixture.server.port);
      const client = new Redis({ port: wire.port }).on('error', () => undefined);
      closers.push(
        () => wire.stop(),
        () => client.disconnect(),
      );
      const locks = await service(
        whose === 'an owned' ? redis(`redis://127.0.0.1:${wire.port}`) : redis(client),
      );
      const loseReply = () =>
        wire.loseReply(([name, hash]) => name === 'evalsha' && hash === batchScript.sha).arrived;
      const [, leases] = await Promise.all([
        loseReply(),
        Promise.all(times(40, (nth) => locks.acquire(`k${nth}`))),
      ]);
      const [, released] = await Promise.all([
        loseReply(),
        Promise.all(leases.map((lease) => lease.release())),
      ]);
      expect([new Set(released), await fixture.names()]).toEqual([new Set([true]), []]);
    },
  );

  it('grants nothing in a batch while holders restore their locks after a restart', async () => {
    const server = await RedisServer.start();
    closers.push(() => server.stop());
    const backend = await connect(redis(server.url));
    await server.kill();
    await server.restart();
    let result = '';
    const attempt = async (): Promise<boolean> => {
      result = await contendedOutcomes(backend, [claim('a'), claim('b')]).then(String, String);
      return !/no connection|did not confirm/.test(result);
    };
    await until(attempt, 'a reconnect');
    expect(result).toMatch(/has just restarted/);
  });
});

describe('with a replica', () => {
  async function startReplica(): Promise<RedisServer> {
    const replica = await RedisServer.start('--replicaof', '127.0.0.1', String(fixture.server.port));
    closers.push(
      () => replica.stop(),
      () => replica.thaw(),
    );
    await until(async () => {
      await fixture.admin.set('probe', '', 'PX', 1_000);
      return /online,offset=[1-9]/.test(await fixture.admin.info('replication'));
    }, 'the replica to follow');
    return replica;
  }

  it('one WAIT confirms the grants of a batch', async () => {
    const replica = await startReplica();
    const backend = await connect(redis(fixture.server.url, { replicaTimeout: '10s' }));
    await granted(backend, claim('first'));
    await fixture.admin.config('RESETSTAT');
    await grantAll(
      backend,
      times(32, (nth) => claim(`k${nth}`)),
    );
    expect([await calls('wait'), await replica.call('EXISTS', '{trial:k31}')]).toEqual([1, 1]);
  });

  it('that hangs, the grants of a batch are unconfirmed, and its releases succeed', async () => {
    const replica = await startReplica();
    const backend = await connect(redis(fixture.server.url, { replicaTimeout: '10s' }));
    const grant = await granted(backend, claim('held'));
    replica.freeze();
    const entries = [
      { type: 'release', grant },
      ...['a', 'b'].map((key) => ({ type: 'claim', claim: claim(key, { ttlMs: 1_000 }) })),
    ];
    const results = await (backend as LockBackend & ContendedBatching).tryContendedBatch(
      entries as ContendedEntry[],
    );
    const unconfirmed = { status: 'rejected', reason: { certainty: 'unknown' } };
    expect(await Promise.allSettled(results.map(async (result) => result))).toMatchObject([
      { value: 'released' },
      unconfirmed,
      unconfirmed,
    ]);
  });
});
