import { afterAll, beforeAll, describe, it } from '@jest/globals';
import { mongodb } from 'nestjs-interlock/mongodb';
import { mongodbLeftovers } from '../support/backends/mongodb-leftovers.js';
import { MongodbServer } from '../support/servers/mongodb-server.js';
import { describeLockBackend } from './short-contract.js';

let server: MongodbServer;

beforeAll(async () => {
  server = await MongodbServer.start();
});

afterAll(() => server.stop());

describeLockBackend('mongodb', {
  runner: { describe, it },
  concurrency: 4,
  shortTtlMs: 600,
  traits: {
    modes: ['exclusive', 'shared', 'permits'],
    fence: 'clocked',
    wakeUp: 'queue',
    heartbeatWaiters: true,
    reserve: true,
  },
  create: () => mongodb(server.url),
  leftovers: () => mongodbLeftovers(server),
});
