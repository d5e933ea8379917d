import { afterAll, beforeAll, describe, it } from '@jest/globals';
import { Redis } from 'ioredis';
import { redis } from 'nestjs-interlock/redis';
import { keysWithoutExpiry } from '../support/backends/keys-without-expiry.js';
import { RedisServer } from '../support/servers/redis-server.js';
import { describeLockBackend } from './short-contract.js';

let server: RedisServer;
let client: Redis;

beforeAll(async () => {
  server = await RedisServer.start();
  client = new Redis(server.url);
});

afterAll(async () => {
  client.disconnect();
  await server.stop();
});

describeLockBackend('redis', {
  runner: { describe, it },
  concurrency: 8,
  shortTtlMs: 600,
  traits: {
    modes: ['exclusive', 'shared', 'permits'],
    fence: 'clocked',
    wakeUp: 'queue',
    heartbeatWaiters: true,
    reserve: true,
  },
  create: () => redis(server.url),
  // Fencing tokens and tombstones are documented to remain until they expire.
  leftovers: async () => [
    ...(await client.keys('*')).filter((name) => !/:fence$|:gone:/.test(name)),
    ...(await keysWithoutExpiry(client)),
  ],
});
