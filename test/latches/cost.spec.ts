import { setTimeout as sleep } from 'node:timers/promises';
import { expect, it } from '@jest/globals';
import { LockService } from 'nestjs-interlock';
import { LatchService } from 'nestjs-interlock/latches';
import { redis } from 'nestjs-interlock/redis';
import { RedisServer } from '../support/servers/redis-server.js';

it('ten thousand waiters on a latch share one poller', async () => {
  await using server = await RedisServer.start();
  const locks = new LockService(redis(server.url));
  await locks.start();
  const latches = new LatchService(locks);
  await latches.open('import', { count: 1 });
  await server.call('CONFIG', 'RESETSTAT');
  const waits = Array.from({ length: 10_000 }, () => latches.wait('import', { timeout: '60s' }));
  await sleep(3_000);
  const stats = await server.info('commandstats');
  const calls = Number(/calls=(\d+)/.exec(stats.get('cmdstat_evalsha') ?? '')?.[1]);
  // two initial requests, then one per second
  expect(calls).toBeGreaterThanOrEqual(2);
  expect(calls).toBeLessThan(12);
  await latches.countDown('import');
  await Promise.all(waits);
  await locks.stop();
});
