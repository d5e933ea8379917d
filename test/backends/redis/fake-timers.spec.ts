import { afterEach, beforeEach, expect, it, jest } from '@jest/globals';
import { LockService } from 'nestjs-interlock';
import { redis } from 'nestjs-interlock/redis';
import { RedisServer } from '../../support/servers/redis-server.js';

let server: RedisServer;
let locks: LockService;
beforeEach(async () => {
  server = await RedisServer.start();
  locks = new LockService(redis(server.url));
  await locks.start();
});
afterEach(async () => {
  jest.useRealTimers();
  await locks.stop();
  await server.stop();
});

it('a test that has faked the timers takes locks and gives them back, as it does with the client alone', async () => {
  jest.useFakeTimers();
  const lease = await locks.acquire('k');
  expect(await lease.release()).toBe(true);
  expect(await locks.using('k', () => 'done')).toBe('done');
});
