import { expect, it } from '@jest/globals';
import { LockService } from 'nestjs-interlock';
import { redis } from 'nestjs-interlock/redis';
import { FaultProxy } from '../../support/network/fault-proxy.js';
import { RedisServer } from '../../support/servers/redis-server.js';

it('a server whose INFO has no role is healthy', async () => {
  await using server = await RedisServer.start();
  const proxy = await FaultProxy.to(server.port);
  let hidden = 0;
  proxy.onReply = (chunk) => {
    const at = chunk.indexOf('role:master');
    if (at >= 0) hidden += chunk.write('note:hidden', at);
  };
  const locks = new LockService(redis(proxy.url), { prefix: 'interlock' });
  await using _ = { [Symbol.asyncDispose]: () => locks.stop().finally(() => proxy.stop()) };
  await locks.start();
  hidden = 0;
  expect(await locks.health({ maxAge: 0, timeout: '20s' })).toMatchObject({ status: 'up' });
  expect(hidden).toBeGreaterThan(0);
});
