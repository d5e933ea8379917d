import { EventEmitter } from 'node:events';
import { afterAll, beforeAll, describe, it } from '@jest/globals';
import { Redis } from 'ioredis';
import { redis } from 'nestjs-interlock/redis';
import { describeLockBackend } from 'nestjs-interlock/testing';
import { createClient } from 'redis';
import { keysWithoutExpiry } from '../support/backends/keys-without-expiry.js';
import { RedisServer } from '../support/servers/redis-server.js';

let server: RedisServer;
let admin: Redis;
let client: ReturnType<typeof createClient>;

beforeAll(async () => {
  // Many concurrent backends share the client
  EventEmitter.defaultMaxListeners = 100;
  server = await RedisServer.start();
  admin = new Redis(server.url);
  client = createClient({ url: server.url });
  client.on('error', () => undefined);
  await client.connect();
});

afterAll(async () => {
  client.destroy();
  admin.disconnect();
  await server.stop();
});

describeLockBackend('redis, with a client of node-redis', {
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
  create: () => redis(client),
  // Fencing tokens and tombstones are documented to remain until they expire.
  leftovers: async () => [
    ...(await admin.keys('*')).filter((name) => !/:fence$|:gone:/.test(name)),
    ...(await keysWithoutExpiry(admin)),
  ],
});
