import { expect, it } from '@jest/globals';
import { redis } from 'nestjs-interlock/redis';
import { Locks } from '../../../lib/core/locks.js';
import { RedisServer } from '../../support/servers/redis-server.js';

it('is degraded once the server has evicted keys, until eviction is turned off', async () => {
  await using server = await RedisServer.start('--maxmemory', '4mb', '--maxmemory-policy', 'volatile-lru');
  const locks = new Locks(redis(server.url), { prefix: 'app' });
  const health = () => locks.health({ maxAge: 0, timeout: '30s' });
  await locks.start();
  try {
    expect(await health()).toMatchObject({ status: 'up' });
    for (let n = 0; n < 100; n++) await server.call('SET', `cache:${n}`, 'x'.repeat(50_000), 'EX', 600);
    expect(await health()).toMatchObject({
      status: 'degraded',
      error: expect.stringMatching(/has evicted \d+ keys \(maxmemory-policy volatile-lru\)/),
    });
    await server.call('CONFIG', 'SET', 'maxmemory-policy', 'noeviction');
    expect(await health()).toMatchObject({ status: 'up' });
  } finally {
    await locks.stop();
  }
});
