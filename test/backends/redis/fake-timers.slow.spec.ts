import { afterEach, beforeEach, expect, it, jest } from '@jest/globals';
import { LockService } from 'nestjs-interlock';
import { redis } from 'nestjs-interlock/redis';
import { RedisServer } from '../../support/servers/redis-server.js';

let server: RedisServer;
let locks: LockService;
beforeEach(async () => {
  server = await RedisServer.start();
  locks = new LockService(redis(server.url), { prefix: 'interlock' });
  await locks.start();
});
afterEach(async () => {
  jest.useRealTimers();
  await locks.stop();
  await server.stop();
});

it('acquires and releases locks under fake timers', async () => {
  jest.useFakeTimers();
  const lease = await locks.acquire('k');
  expect(await lease.release()).toBe(true);
  expect(await locks.using('k', () => 'done')).toBe('done');
});
