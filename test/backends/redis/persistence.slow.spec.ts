import { mkdirSync, rmdirSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it } from '@jest/globals';
import { Redis } from 'ioredis';
import { LockService, type LockBackend } from 'nestjs-interlock';
import { redis } from 'nestjs-interlock/redis';
import { createClient } from 'redis';
import { recordLog } from '../../support/apps/log-recorder.js';
import { RedisServer } from '../../support/servers/redis-server.js';
import { until } from '../../support/until.js';

recordLog();

it.each(['ioredis', 'node-redis'])(
  'is down only while a failed save makes Redis refuse writes, with %s',
  async (driver) => {
    await using server = await RedisServer.start();
    const client = driver === 'node-redis' ? await createClient({ url: server.url }).connect() : undefined;
    const locks = new LockService(client ? redis(client) : redis(server.url), { prefix: 'interlock' });
    const health = () => locks.health({ maxAge: 0, timeout: '30s' });
    const save = async (status: string): Promise<void> => {
      await server.call('BGSAVE');
      await until(
        async () => (await server.info('persistence')).get('rdb_last_bgsave_status') === status,
        'the save',
      );
    };
    const [, folder] = (await server.call('CONFIG', 'GET', 'dir')) as [string, string];
    const snapshot = join(folder, 'dump.rdb');
    try {
      await locks.start();
      // A snapshot cannot replace a folder.
      mkdirSync(snapshot);
      await server.call('CONFIG', 'SET', 'save', '3600 1');
      await save('err');
      expect(await health()).toMatchObject({
        status: 'down',
        error: expect.stringContaining('cannot save to disk'),
      });

      await server.call('CONFIG', 'SET', 'stop-writes-on-bgsave-error', 'no');
      expect(await health()).toMatchObject({ status: 'up' });
      await server.call('ACL', 'SETUSER', 'default', '-ping');
      expect(await health()).toMatchObject({ status: 'up' });

      await server.call('ACL', 'SETUSER', 'default', '+ping');
      await server.call('CONFIG', 'SET', 'stop-writes-on-bgsave-error', 'yes');
      rmdirSync(snapshot);
      await save('ok');
      expect(await health()).toMatchObject({ status: 'up' });
    } finally {
      await server.call('CONFIG', 'SET', 'save', '');
      await locks.stop();
      client?.destroy();
    }
  },
);

it('names the loading of data as the cause of a failed start, but not for a server that is paused', async () => {
  await using loading = await RedisServer.start(
    ...'--enable-debug-command local --key-load-delay 5000 --loading-process-events-interval-bytes 1024'.split(
      ' ',
    ),
  );
  await using paused = await RedisServer.start();
  await paused.call('CLIENT', 'PAUSE', 60_000);
  await loading.call('DEBUG', 'POPULATE', 20_000);
  void loading.call('DEBUG', 'RELOAD').catch(() => undefined);
  const observer = new Redis(loading.url, { enableReadyCheck: false });
  await until(async () => /^loading:1/m.test(await observer.info()), 'the loading').finally(() =>
    observer.disconnect(),
  );

  const errorOf = async (backend: LockBackend): Promise<string> => {
    const locks = new LockService(backend, { prefix: 'interlock', startTimeout: '7s' });
    return locks
      .start()
      .then(() => 'started', String)
      .finally(() => locks.stop());
  };
  const errorsOf = async (server: RedisServer): Promise<string[]> => {
    const client = new Redis(server.url).on('error', () => undefined);
    const errors = await Promise.all(
      [redis(client), redis(server.url, { connectionName: 'shop' })].map(errorOf),
    );
    client.disconnect();
    await server.kill();
    return errors;
  };
  const [whileLoading, whilePaused] = await Promise.all([errorsOf(loading), errorsOf(paused)]);
  for (const error of whileLoading) expect(error).toContain('it is still loading its data');
  for (const error of whilePaused) expect(error).toContain('overloaded or paused');
});
