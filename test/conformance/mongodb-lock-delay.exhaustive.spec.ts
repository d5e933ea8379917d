import { afterAll, beforeAll, describe, it } from '@jest/globals';
import { mongodb } from 'nestjs-interlock/mongodb';
import { describeLockBackend } from 'nestjs-interlock/testing';
import { mongodbLeftovers } from '../support/backends/mongodb-leftovers.js';
import { MongodbServer } from '../support/servers/mongodb-server.js';

let server: MongodbServer;

beforeAll(async () => {
  server = await MongodbServer.startReplicated();
});

afterAll(() => server.stop());

describeLockBackend('mongodb with a lockDelay', {
  runner: { describe, it },
  concurrency: 4,
  shortTtlMs: 600,
  traits: {
    modes: ['exclusive', 'shared', 'permits'],
    fence: 'clocked',
    wakeUp: 'queue',
    heartbeatWaiters: true,
    reserve: true,
    lockDelayMs: 1_000,
  },
  create: () => mongodb(server.url, { lockDelay: 1_000 }),
  leftovers: () => mongodbLeftovers(server),
});
