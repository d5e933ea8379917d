import { afterAll, beforeAll, describe, expect, it, jest } from '@jest/globals';
import { Redis } from 'ioredis';
import pg from 'pg';
import { LockService } from 'nestjs-interlock';
import type { ConsoleState, LockPage } from 'nestjs-interlock/console';
import { postgres } from 'nestjs-interlock/postgres';
import { redis } from 'nestjs-interlock/redis';
import { serveStandalone, type StandaloneServer } from '../../lib/console/standalone-server.js';
import { QueueService } from '../../lib/queues/queue.service.js';
import { PostgresServer } from '../support/servers/postgres-server.js';
import { RedisServer } from '../support/servers/redis-server.js';
import { until } from '../support/until.js';

const LOCKS = 100_000;
/** Copies the stored form of one lock to the other keys. */
const COPIES = `
  local lock = redis.call('GET', KEYS[1])
  for nth = 1, ARGV[1] - 1 do
    redis.call('SET', string.format('{interlock:seat:%06d}', nth), lock, 'PX', 3600000)
  end`;
const ROWS = `
  INSERT INTO interlock_lock (key, fence, owner, lease_until, closed_until, lingers, channel)
  SELECT 'interlock:seat:' || lpad(nth::text, 6, '0'), fence, owner, lease_until, closed_until, lingers, channel
    FROM interlock_lock, generate_series(1, ${LOCKS - 1}) AS nth WHERE key = 'interlock:seat:000000'`;
const LOOK_MS = 6_000;

/** Measures the server commands per second for a number of open pages. */
async function paceOf(url: string, tabs: number, sent: () => number): Promise<number> {
  const closing = new AbortController();
  const open = Array.from({ length: tabs }, async () => {
    const { body } = await fetch(`${url}events`, { signal: closing.signal });
    for await (const _ of body as unknown as AsyncIterable<Uint8Array>);
  }).map((stream) => stream.catch(() => undefined));
  const [from, fromMs] = [sent(), performance.now()];
  await new Promise((resolve) => {
    setTimeout(resolve, LOOK_MS);
  });
  const pace = (sent() - from) / ((performance.now() - fromMs) / 1_000);
  closing.abort();
  await Promise.all(open);
  return pace;
}

describe('a console with 100,000 locks', () => {
  let server: RedisServer;
  let holder: LockService;
  let console: StandaloneServer;
  let client: Redis;
  let monitor: Redis;
  /** Client commands, excluding those inside scripts. */
  const commands: string[] = [];

  beforeAll(async () => {
    server = await RedisServer.start();
    holder = new LockService(redis(server.url), { prefix: 'interlock', identity: 'shop-1' });
    await holder.acquire('seat:000000', { ttl: '1h', renew: false });
    client = new Redis(server.url);
    await client.eval(COPIES, 1, '{interlock:seat:000000}', LOCKS);
    await holder.acquire('leader:reports', { ttl: '1h', renew: false });
    const queues = new QueueService(holder);
    for (const queue of ['mail', 'films']) await queues.push(queue, {});
    console = await serveStandalone(
      redis(server.url),
      { prefix: 'interlock', identity: 'console' },
      { port: 0, write: false },
    );
    monitor = await client.monitor();
    monitor.on('monitor', (_time: string, [name = '']: string[], source: string) => {
      if (source !== 'lua') commands.push(name.toLowerCase());
    });
  });

  afterAll(async () => {
    monitor?.disconnect();
    client?.disconnect();
    await console?.close();
    await holder?.stop();
    await server?.stop();
  });

  const ask = async <T>(path: string): Promise<T> => (await fetch(console.url + path)).json() as Promise<T>;
  const countOf = (name: string): number => commands.filter((one) => one === name).length;

  it('reads each page in one command, and scans the keys in a few', async () => {
    await until(async () => (await ask<ConsoleState>('state')).locks.count === LOCKS + 1, 'all are counted');
    const page = await ask<LockPage>('locks?pattern=seat:*');
    expect(page.count).toBe(LOCKS);
    expect(page.rows[0]).toMatchObject({ key: 'seat:000000', holders: [{ replica: 'shop-1' }] });
    expect(countOf('scan')).toBeLessThan(60);
    const before = commands.length;
    const next = await ask<LockPage>(`locks?pattern=seat:*&after=${page.next}`);
    expect(next.rows[0]?.key).toBe(`seat:${String(page.rows.length).padStart(6, '0')}`);
    expect(commands.length - before).toBeLessThan(10);
    const last = await ask<LockPage>('locks?pattern=seat:*9999');
    expect([last.count, last.next, last.rows.at(-1)?.key]).toEqual([10, undefined, 'seat:099999']);
  });

  it('finds leaders and queues', async () => {
    let state = await ask<ConsoleState>('state');
    await until(async () => {
      state = await ask<ConsoleState>('state');
      return state.leaders !== undefined && state.queues?.length === 2;
    }, 'they are found');
    expect(state).toMatchObject({
      problems: [],
      locks: { count: LOCKS + 1 },
      leaders: [{ group: 'reports', leader: 'shop-1', candidates: 1 }],
      // it has no jobs
      replicas: [{ replica: 'shop-1', isAlive: true }],
      queues: [
        { queue: 'films', waiting: 1 },
        { queue: 'mail', waiting: 1 },
      ],
    });
    expect(state.atMs - (state.leaders?.[0]?.sinceMs ?? 0)).toBeLessThan(600_000);
    expect(state.atMs - (state.queues?.[0]?.oldestMs ?? 0)).toBeLessThan(600_000);
  });

  it.each([1, 10])('costs the server less than 20 commands a second with %d open pages', async (tabs) => {
    await until(async () => (await ask<ConsoleState>('state')).problems.length === 0, 'all is read');
    const pace = await paceOf(console.url, tabs, () => commands.length);
    expect(pace).toBeGreaterThan(0);
    expect(pace).toBeLessThan(20);
  });

  it('rejects requests with another host name', async () => {
    const { port } = new URL(console.url);
    const { request } = await import('node:http');
    const status = await new Promise((resolve, reject) => {
      request({ host: '127.0.0.1', port, path: '/state', headers: { host: 'rebound.test' } }, (answer) => {
        answer.resume();
        resolve(answer.statusCode);
      })
        .on('error', reject)
        .end();
    });
    expect(status).toBe(421);
  });
});

describe('a console with 100,000 locks on PostgreSQL', () => {
  let server: PostgresServer;
  let holder: LockService;
  let console: StandaloneServer;
  /** All statements sent by this process. */
  const sending = jest.spyOn(pg.Client.prototype, 'query');
  const sent = (): number => sending.mock.calls.length;

  beforeAll(async () => {
    server = await PostgresServer.start();
    holder = new LockService(postgres(server.url, { schema: 'public' }), {
      prefix: 'interlock',
      identity: 'shop-1',
    });
    await holder.acquire('seat:000000', { ttl: '1h', renew: false });
    await server.query(ROWS);
    console = await serveStandalone(
      postgres(server.url, { schema: 'public' }),
      { prefix: 'interlock', identity: 'console' },
      { port: 0, write: false },
    );
  });
  afterAll(async () => {
    sending.mockRestore();
    await console?.close();
    await holder?.stop();
    await server?.stop();
  });

  const ask = async <T>(path: string): Promise<T> => (await fetch(console.url + path)).json() as Promise<T>;

  it('reads their keys in a few statements, and each page in one', async () => {
    const before = sent();
    await until(async () => (await ask<ConsoleState>('state')).locks.count === LOCKS, 'all are counted');
    expect(sent() - before).toBeLessThan(60);
    const page = await ask<LockPage>('locks?pattern=seat:*');
    expect([page.count, page.rows[0]?.key]).toEqual([LOCKS, 'seat:000000']);
    const from = sent();
    const next = await ask<LockPage>(`locks?pattern=seat:*&after=${page.next}`);
    expect(next.rows).toHaveLength(page.rows.length);
    expect((await ask<LockPage>('locks?pattern=seat:*9999')).rows).toHaveLength(10);
    // two pages, plus background polls
    expect(sent() - from).toBeLessThan(15);
  });

  it.each([1, 10])('costs the server less than 20 commands a second with %d open pages', async (tabs) => {
    const pace = await paceOf(console.url, tabs, sent);
    expect(pace).toBeGreaterThan(0);
    expect(pace).toBeLessThan(20);
  });
});
