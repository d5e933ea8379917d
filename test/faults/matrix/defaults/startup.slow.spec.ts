import { setTimeout as sleep } from 'node:timers/promises';
import { describe, expect, it } from '@jest/globals';
import { JobService, LockService, LockUnavailableError } from 'nestjs-interlock';
import { CounterService } from 'nestjs-interlock/latches';
import { postgres } from 'nestjs-interlock/postgres';
import { QueueService } from 'nestjs-interlock/queues';
import { redis } from 'nestjs-interlock/redis';
import { SignalService } from 'nestjs-interlock/signals';
import { PostgresServer } from '../../../support/servers/postgres-server.js';
import { RedisServer } from '../../../support/servers/redis-server.js';
import { freeClusterPort } from '../../../support/network/ports.js';
import { until, untilReady } from '../../../support/until.js';
import { variants } from '../../../support/variants.js';
import { Journal, persist, scheduleStoredTicks, SHARDS, startInstance } from './full-app.js';
import { SINGLE_SERVERS } from './single-servers.js';

const closing = (close: () => Promise<unknown>): AsyncDisposable => ({
  [Symbol.asyncDispose]: async () => void (await close()),
});

/** Ends the server's state once the first attempt has failed with `reason`. */
async function expectRetry(locks: LockService, reason: RegExp, end: () => Promise<unknown>): Promise<void> {
  await using _ = closing(() => locks.stop());
  const failure = new Promise<string>((resolve) => {
    locks.events$.subscribe((event) => {
      if (event.type !== 'backend-error') return;
      // On a busy machine, an attempt may time out before it learns the reason.
      const { message } = event.error;
      if (reason.test(message) || !message.includes('(timeout)')) resolve(message);
    });
  });
  const starting = locks.start();
  expect(await Promise.race([failure, starting])).toMatch(reason);
  await end();
  await starting;
  expect(await locks.using('key', () => 'ran')).toBe('ran');
}

describe('startup retries', () => {
  const settings = { startTimeout: '1m' } as const;

  it('while a Redis Cluster has unserved slots', async () => {
    const flags = ['--cluster-enabled', 'yes', '--cluster-announce-ip', '127.0.0.1'];
    await using node = await RedisServer.launch({ port: await freeClusterPort(), settings: flags });
    const slots = Array.from({ length: 16_383 }, (_, nth) => nth + 1);
    await node.call('CLUSTER', 'ADDSLOTS', ...slots);
    const locks = new LockService(redis({ cluster: [node.url] }), { prefix: 'interlock', ...settings });
    await expectRetry(locks, /16383 of its 16384 slots/, () => node.call('CLUSTER', 'ADDSLOTS', 0));
  });

  it('while the replicas of Redis are not connected yet', async () => {
    await using primary = await RedisServer.start('--repl-diskless-sync', 'no');
    await using replica = await RedisServer.start();
    const locks = new LockService(redis(primary.url, { replicas: 1 }), { prefix: 'interlock', ...settings });
    await expectRetry(locks, /0 connected replica/, () =>
      replica.call('REPLICAOF', '127.0.0.1', primary.port),
    );
  });

  it('while PostgreSQL is at its connection limit', async () => {
    await using server = await PostgresServer.start();
    await server.query('CREATE ROLE app LOGIN CONNECTION LIMIT 0');
    await server.query('GRANT ALL ON SCHEMA public TO app');
    const locks = new LockService(postgres(server.urlOf('app'), { schema: 'public' }), {
      prefix: 'interlock',
      ...settings,
    });
    await expectRetry(locks, /connection limit/, () => server.query('ALTER ROLE app CONNECTION LIMIT -1'));
  });
});

describe('startWithoutServer', () => {
  it.each(variants(SINGLE_SERVERS))(
    'fails closed until $name arrives, and then starts every feature',
    async (kind) => {
      const { support } = kind;
      await using server = await kind.start();
      await server.kill();
      const journal = new Journal();
      const app = await startInstance(journal, support, {
        backend: kind.backend(server.url),
        startWithoutServer: true,
      });
      await using _ = closing(() => app.close());
      const locks = app.get(LockService);
      const jobs = app.get(JobService);
      await jobs.register('registered', { cron: '* * * * * *', retry: { times: 1 } }, ({ tick }) =>
        journal.addTick('registered', tick),
      );
      const waiting = locks.using('patient', { wait: '2m' }, () => 'ran');
      await expect(locks.tryAcquire('key')).rejects.toThrow(LockUnavailableError);
      await expect(locks.using('key', { wait: 2_100 }, () => 'ran')).rejects.toThrow(LockUnavailableError);
      await expect(locks.inspect('key')).rejects.toThrow(LockUnavailableError);
      expect(await locks.health()).toMatchObject({
        status: 'down',
        error: expect.stringContaining(`${server.port}`),
      });
      expect([journal.ticks.size, journal.leadership]).toEqual([0, []]);

      const absentUntilMs = Date.now();
      await server.restart();
      expect(await waiting).toBe('ran');
      await scheduleStoredTicks(app);
      await until(() => journal.ticks.size === 4 + SHARDS, 'every kind of job runs');
      expect(journal.ticks.get('once')![0]).toBeLessThan(absentUntilMs);
      expect(await persist(() => jobs.runs('Scheduled.once'))).not.toEqual([]);
      expect(await persist(() => app.get(CounterService).next('ids'))).toBeGreaterThan(0n);
      if (support === 'all') {
        await app.get(QueueService).push('short', 'first');
        await app.get(SignalService).broadcast('news', 'first', { remember: '1m' });
        await until(() => journal.messages.length + journal.signals.length === 2, 'the handlers are called');
      }
      await untilReady(async () => (await locks.health()).status === 'up', 'health is up', undefined, 100);
    },
  );

  it('shuts down while the server is absent, and does not connect afterwards', async () => {
    await using server = await RedisServer.start();
    await server.kill();
    const app = await startInstance(new Journal(), 'all', {
      backend: redis(server.url),
      startWithoutServer: true,
    });
    const waiting = app
      .get(LockService)
      .acquire('key', { wait: Infinity })
      .catch((error: unknown) => error);
    await app.close();
    expect(await waiting).toBeInstanceOf(LockUnavailableError);
    await server.restart();
    await sleep(1_500);
    expect(await server.call('CLIENT', 'LIST')).not.toMatch(/\n./);
  });

  it('still fails startup for a wrong password, and reports one that it meets later in health', async () => {
    await using server = await RedisServer.start('--requirepass', 'right');
    const create = (): LockService =>
      new LockService(redis(server.url, { password: 'wrong' }), {
        prefix: 'interlock',
        startWithoutServer: true,
      });
    await expect(create().onModuleInit()).rejects.toThrow('the password is wrong');

    await server.kill();
    const locks = create();
    await using _ = closing(() => locks.stop());
    await locks.onModuleInit();
    await server.restart();
    const names = async (): Promise<boolean> => /password is wrong/.test((await locks.health()).error ?? '');
    await untilReady(names, 'health names the password');
  });
});
