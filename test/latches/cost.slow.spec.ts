import { expect, it } from '@jest/globals';
import { LockService } from 'nestjs-interlock';
import { LatchService } from 'nestjs-interlock/latches';
import { redis } from 'nestjs-interlock/redis';
import { until } from '../support/until.js';
import { RedisServer } from '../support/servers/redis-server.js';

it('ten thousand waiters on a latch share one poller', async () => {
  await using server = await RedisServer.start();
  const locks = new LockService(redis(server.url), { prefix: 'interlock', callTimeout: '20s' });
  await using _ = { [Symbol.asyncDispose]: () => locks.stop() };
  await locks.start();
  const latches = new LatchService(locks);
  await latches.open('import', { count: 1 });
  await server.call('CONFIG', 'RESETSTAT');
  const startMs = performance.now();
  const waits = Array.from({ length: 10_000 }, () => latches.wait('import', { timeout: '4m' }));
  const calls = async (): Promise<number> =>
    Number(/calls=(\d+)/.exec((await server.info('commandstats')).get('cmdstat_evalsha') ?? '')?.[1]);
  try {
    await until(async () => (await calls()) >= 4, 'four polls', undefined, 200);
    // two initial requests, then one per second
    expect(await calls()).toBeLessThan(9 + (performance.now() - startMs) / 1_000);
  } finally {
    await latches.countDown('import');
    await Promise.all(waits);
  }
});
