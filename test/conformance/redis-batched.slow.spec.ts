/** The contract, with every exclusive claim and release sent in a batch. */
import { afterAll, beforeAll, describe, it } from '@jest/globals';
import { redis } from 'nestjs-interlock/redis';
import { forceBatches } from '../support/backends/batches.js';
import { RedisServer } from '../support/servers/redis-server.js';
import { describeLockBackend } from './short-contract.js';

let server: RedisServer;

beforeAll(async () => {
  server = await RedisServer.start();
});

afterAll(() => server.stop());

describeLockBackend('redis with forced batches', {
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
  create: () => forceBatches(redis(server.url)),
});
