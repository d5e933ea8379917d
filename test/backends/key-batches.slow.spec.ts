/** The requests for one key that share a statement or script. */
import { setTimeout as sleep } from 'node:timers/promises';
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, it } from '@jest/globals';
import { createClient } from 'redis';
import { mysql } from '../../lib/backends/mysql/index.js';
import { publicPostgres } from '../support/backends/public-postgres.js';
import { redis } from '../../lib/backends/redis/index.js';
import type { LockOptions } from '../../lib/core/input/options.js';
import { Locks } from '../../lib/core/locks.js';
import { BackendError } from '../../lib/spi/backend-error.js';
import type { KeyBatching } from '../../lib/spi/contended-batch.js';
import type { Claim, Grant, LockBackend } from '../../lib/spi/lock-backend.js';
import { fenceRegressions, overlapsOf, type PerceivedHold } from '../faults/checkers/overlaps.js';
import { Random } from '../models/simulator/random.js';
import { contendedBatch, contendedOutcomes, times, type ContendedItem } from '../support/backends/batches.js';
import {
  busy,
  ENTRY_TTL_MS,
  granted,
  listenTo,
  RedisFixture,
  until,
  untilWoken,
} from '../support/backends/redis-fixture.js';
import { SQL_DATABASES, type SqlDatabase } from '../support/backends/sql-databases.js';
import { beforeExpiry } from '../support/before-expiry.js';

const READ = { mode: 'shared' } as const;
const permits = (of: number, take = 1): Partial<Claim> => ({ mode: 'permits', of, take });

interface Server {
  readonly name: string;
  readonly sql?: SqlDatabase;
  open(): Promise<RedisFixture> | ReturnType<SqlDatabase['open']>;
  create(url: string, settings: { lockDelay?: number }): LockBackend;
}

let nodeRedis: ReturnType<typeof createClient>;

async function openWithNodeRedis(): Promise<RedisFixture> {
  const fixture = await RedisFixture.open();
  // The client ends with its server.
  nodeRedis = createClient({ url: fixture.server.url, socket: { reconnectStrategy: false } });
  await nodeRedis.on('error', () => undefined).connect();
  return fixture;
}

const SERVERS: readonly Server[] = [
  { name: 'Redis', open: () => RedisFixture.open(), create: redis },
  { name: 'node-redis', open: openWithNodeRedis, create: (_, settings) => redis(nodeRedis, settings) },
  ...SQL_DATABASES.map((sql) => ({
    name: sql.name,
    sql,
    open: () => sql.open(),
    create: sql.kind === 'mysql' ? mysql : publicPostgres,
  })),
];

describe.each(SERVERS)('a batch of one key on $name', (server) => {
  const closers: (() => unknown)[] = [];
  let fixture: Awaited<ReturnType<Server['open']>>;
  let backend: LockBackend;
  /** Another process. */
  let other: LockBackend;
  let tests = 0;
  let name: string;

  beforeAll(async () => {
    fixture = await server.open();
    backend = (await fixture.connect(server.create(fixture.server.url, {}))).backend;
    other = (await fixture.connect()).backend;
  });
  beforeEach(() => {
    name = `k${++tests}`;
  });
  afterEach(async () => {
    for (const close of closers.splice(0).reverse()) await close();
    if (fixture instanceof RedisFixture) await fixture.checkExpiries();
  });
  afterAll(() => fixture.close());

  const claim = (terms: Partial<Claim>): Claim =>
    fixture.claim({ key: `trial:${name}`, ttlMs: 60_000, ...terms });
  const claims = (count: number, terms: Partial<Claim>): Claim[] => times(count, () => claim(terms));
  const grantsOf = async (items: readonly Claim[], on = backend): Promise<Grant[]> =>
    (await contendedBatch(on, items, 'tryKeyBatch')) as Grant[];
  const outcomesOf = async (items: readonly ContendedItem[], on = backend): Promise<string> =>
    (await contendedOutcomes(on, items, 'tryKeyBatch')).join();
  const holders = async () =>
    ((await other.inspect(`trial:${name}`))?.holders ?? []).toSorted((a, b) => Number(a.fence - b.fence));

  type Send = () => ReturnType<KeyBatching['tryKeyBatch']>;

  /** @param intercept stands between the core and each batch */
  async function service(intercept = (send: Send) => send()): Promise<{ locks: Locks; sizes: number[] }> {
    const own = server.create(fixture.server.url, {}) as LockBackend & KeyBatching;
    const send = own.tryKeyBatch.bind(own);
    const sizes: number[] = [];
    own.tryKeyBatch = (entries) => {
      sizes.push(entries.length);
      return intercept(() => send(entries));
    };
    const locks = new Locks(own, { prefix: 'trial', ttl: '5m', wait: '4m', callTimeout: '10s' });
    closers.push(() => locks.stop());
    await locks.start();
    return { locks, sizes };
  }

  it('gives each claim its own lease and TTL, and releases each alone', async () => {
    const grants = await grantsOf([...claims(3, READ), ...claims(2, { ...READ, ttlMs: 600_000 })]);
    const stored = await holders();
    expect(stored).toMatchObject(grants.map(({ claim: { owner }, fence }) => ({ owner, fence })));
    expect(stored.map(({ expiresInMs }) => expiresInMs > 60_000)).toEqual([false, false, false, true, true]);
    expect(await outcomesOf(grants.slice(0, 2))).toBe('released,released');
    expect((await backend.renew(grants)).join()).toBe('gone,gone,renewed,renewed,renewed');
    expect(await outcomesOf([...grants.slice(2), ...claims(2, {})])).toBe(
      'released,released,released,granted,busy',
    );
  });

  it('issues increasing fencing tokens although the clock is behind the last one', async () => {
    const writer = await granted(other, claim({}));
    const count = 1_000_000_000;
    const last = (await other.reserve!(writer, count))! + BigInt(count - 1);
    await other.release(writer);
    const grants = [...(await grantsOf(claims(5, READ))), await granted(other, claim(READ))];
    expect(grants.map(({ fence }) => Number(fence - last))).toEqual([1, 2, 3, 4, 5, 6]);
  });

  it('counts the permits of many holders against the smallest limit', async () => {
    // `permits(limit, count)`: these 47 holders have a limit of 100, and use 3 + 46 * 2 = 95 permits.
    await granted(other, claim(permits(100, 3)));
    const grants = await grantsOf(claims(46, permits(100, 2)));
    // The batch releases two grants, which leaves 91 in use, and then makes four claims of 3. Three of them reach 100.
    // The fourth would fit its own limit of 200, but not the limit of the earlier holders.
    expect(await outcomesOf([...grants.slice(0, 2), ...claims(4, permits(200, 3))])).toBe(
      'released,released,granted,granted,granted,busy',
    );
    await busy(other, claim(permits(100)));
  });

  it('lets no reader overtake a waiting writer, and wakes the writer with the last release', async () => {
    const grants = await grantsOf(claims(3, READ));
    await beforeExpiry(ENTRY_TTL_MS, async () => {
      const writer = await busy(other, claim({ queue: true }));
      const listener = listenTo(writer);
      const readers = claims(2, { ...READ, queue: true });
      expect(await grantsOf(readers)).toMatchObject([{ busy: { ahead: 1 } }, { busy: { ahead: 2 } }]);
      expect(await outcomesOf([...grants, ...claims(2, READ)])).toBe('released,released,released,busy,busy');
      await untilWoken(listener);
      await other.release((await writer.retry()) as Grant);
      await busy(other, claim({ queue: true }));
      expect(await outcomesOf([...readers, claim({ ...READ, queue: true })])).toBe('granted,granted,busy');
    });
  });

  it('returns the same grant to a repeated claim, and none to an abandoned one', async () => {
    const terms = permits(10);
    const held = await granted(other, claim(terms));
    const abandoned = claim(terms);
    await other.abandon(abandoned);
    expect((await grantsOf([claim(terms), held.claim, claim(terms)]))[1]).toMatchObject({
      fence: held.fence,
    });
    expect(await outcomesOf([claim(terms), abandoned, claim(terms)])).toBe('granted,skipped,granted');
    expect(await holders()).toHaveLength(5);
  });

  it('grants its readers although other claims of the key were abandoned', async () => {
    for (const abandoned of claims(2, READ)) await other.abandon(abandoned);
    expect(await outcomesOf(claims(3, READ))).toBe('granted,granted,granted');
  });

  it.each([0, 60_000])(
    'does not report an expired lease as released, with a lockDelay of %d ms',
    async (lockDelay) => {
      const { backend: own } = await fixture.connect(server.create(fixture.server.url, { lockDelay }));
      const grants = await grantsOf([claim(READ), ...claims(2, { ...READ, ttlMs: 1 })], own);
      await sleep(5);
      expect(await outcomesOf(grants, own)).toBe('released,skipped,skipped');
      expect((await holders()).map(({ state }) => state)).toEqual(lockDelay ? ['delayed', 'delayed'] : []);
    },
  );

  it.each<LockOptions>([READ, { permits: 500 }])(
    'carries a burst of %j, with the true result of each release',
    async (options) => {
      const { locks, sizes } = await service();
      const leases = await Promise.all(times(100, () => locks.acquire(name, options)));
      const { owner } = (await holders()).find(({ fence }) => fence === leases[7]?.fence)!;
      // Unlike an eviction, this does not notify the holder.
      await other.abandon(claim({ ...READ, owner }));
      expect(await Promise.all(leases.map((lease) => lease.release()))).toEqual(times(100, (n) => n !== 7));
      expect(sizes.reduce((sum, size) => sum + size, 0)).toBe(199);
      expect(sizes.length).toBeLessThanOrEqual(8);
    },
  );

  it('leaves its entries to single requests if every batch is denied', async () => {
    const { locks, sizes } = await service(() => Promise.reject(new BackendError('no batches', 'denied')));
    const leases = await Promise.all(times(20, () => locks.acquire(name, READ)));
    expect(await Promise.all(leases.map((lease) => lease.release()))).toEqual(leases.map(() => true));
    expect(sizes.reduce((sum, size) => sum + size)).toBeLessThanOrEqual(2 * leases.length);
  });

  it('keeps the minHold of readers that release together', async () => {
    const { locks } = await service();
    const leases = await Promise.all(times(20, () => locks.acquire(name, { ...READ, minHold: '4m' })));
    await Promise.all(leases.map((lease) => lease.release()));
    expect((await holders()).map(({ state }) => state)).toEqual(leases.map(() => 'lingering'));
  });

  it('fails and cleans up only the caller that aborts in flight, and serves the others in order', async () => {
    const controller = new AbortController();
    const { locks } = await service((send) => {
      controller.abort();
      return send();
    });
    const order: number[] = [];
    const acquire = (n: number) =>
      locks.acquire(name, { permits: 10, ...(n === 3 && { signal: controller.signal }) });
    await Promise.allSettled(times(6, (n) => acquire(n).then(() => order.push(n))));
    expect(order).toEqual([0, 1, 2, 4, 5]);
    await until(() => locks.pendingCleanups === 0, 'the cleanup');
    expect(await holders()).toHaveLength(5);
  });

  it('keeps modes apart and leaves nothing behind, although batches are denied or their responses lost', async () => {
    const random = new Random(1);
    let faults = 0;
    const inject = async (send: Send): ReturnType<Send> => {
      if (!random.chance(0.25)) return send();
      if (++faults % 2 === 0) throw new BackendError('refused', 'denied');
      void (await send());
      throw new BackendError('the connection was reset', 'unknown');
    };
    const holds: PerceivedHold[] = [];
    const caller = async (locks: Locks, nth: number): Promise<void> => {
      for (const mode of ['shared', 'permits', 'permits', nth % 8 ? 'shared' : 'exclusive'] as const) {
        const lease = await locks.acquire(name, mode === 'permits' ? { permits: 8 } : { mode });
        const fromMs = performance.now();
        await sleep(2);
        const share = { mode, take: 1, of: mode === 'permits' ? 8 : 1 };
        holds.push({
          key: name,
          who: `${holds.length}`,
          fence: lease.fence,
          share,
          fromMs,
          untilMs: performance.now(),
        });
        expect(await lease.release()).toBe(true);
      }
    };
    const services = [await service(inject), await service(inject)];
    await Promise.all(services.flatMap(({ locks }) => times(24, (nth) => caller(locks, nth))));
    expect([overlapsOf(holds), fenceRegressions(holds), faults > 1]).toEqual([[], [], true]);
    await until(() => services.every(({ locks }) => locks.pendingCleanups === 0), 'the cleanups');
    expect(await holders()).toEqual([]);
  });

  const { sql } = server;
  if (!sql) {
    it('reports the releases that took effect before a later entry failed', async () => {
      const { admin } = fixture as RedisFixture;
      const grants = await grantsOf(claims(2, READ));
      await admin.call('ACL', 'SETUSER', 'default', '-zadd');
      closers.push(() => admin.call('ACL', 'SETUSER', 'default', '+zadd'));
      expect(await outcomesOf([...grants, ...claims(2, READ)])).toBe('released,released,skipped,skipped');
    });
    return;
  }

  const transaction = async (statement: string) => {
    const connection = await sql.connect(fixture.server.url);
    closers.push(() => connection.end());
    if (sql.kind === 'mysql') await connection.rows('SET TRANSACTION ISOLATION LEVEL READ COMMITTED');
    await connection.rows('BEGIN');
    await connection.rows(statement);
    return connection;
  };

  it('neither releases a guarded lease nor waits for it', async () => {
    const grants = await grantsOf(claims(3, READ));
    await transaction(
      `SELECT ${sql.guard({ key: name, serverKey: `trial:${name}`, fence: grants[1]!.fence })}`,
    );
    expect(await outcomesOf([...grants, claim(READ), claim({})])).toBe(
      'released,skipped,released,granted,busy',
    );
  });

  it('leaves connections to other keys and renewals while a transaction has locked its row', async () => {
    const { locks } = await service();
    const reader = await locks.acquire(name, READ);
    const blocker = await transaction(
      `SELECT 1 FROM interlock_lock AS l WHERE l.key = 'trial:${name}' FOR UPDATE`,
    );
    let failures = 0;
    const attempts = times(300, () =>
      locks.using(name, { ...READ, wait: 0 }, () => 0).catch(() => failures++),
    );
    // The first of them gives up on the row after this time.
    await beforeExpiry(800, async () => {
      await locks.using(`free-${name}`, () => reader.extend('20s'));
      expect(failures).toBe(0);
    });
    await blocker.rows('ROLLBACK');
    await Promise.all(attempts);
  });

  if (sql.kind !== 'postgres') return;

  it.each([
    [2, 'on'],
    [1, 'off'],
  ])('waits for the disk only if it has granted a claim, with %d permits', async (of, mode) => {
    await granted(other, claim(permits(of)));
    const terms = `'{a,b}', '{p,p}', '{1,1}', '{${of},${of}}', '{9000,9000}', '{t,t}', '{"",""}'`;
    const connection = await transaction(`SELECT interlock_batch_key_v8('trial:${name}', '{}', ${terms}, 0)`);
    expect(await connection.rows('SHOW synchronous_commit')).toEqual([{ synchronous_commit: mode }]);
  });

  it('has its leases renewed under one transaction ID', async () => {
    const grants = await grantsOf(claims(100, READ));
    expect(await backend.renew(grants)).toEqual(grants.map(() => 'renewed'));
    const connection = await transaction('SELECT');
    expect(
      await connection.rows(`SELECT DISTINCT xmin::text FROM interlock_holder WHERE key = 'trial:${name}'`),
    ).toHaveLength(1);
  });
});
