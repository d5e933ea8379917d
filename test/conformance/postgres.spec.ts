import { afterAll, beforeAll, describe, it } from '@jest/globals';
import { postgres } from 'nestjs-interlock/postgres';
import { PostgresServer } from '../support/servers/postgres-server.js';
import { sqlLeftovers } from '../support/backends/sql-leftovers.js';
import { describeLockBackend } from './short-contract.js';

let server: PostgresServer;

beforeAll(async () => {
  server = await PostgresServer.start();
});

afterAll(() => server.stop());

describeLockBackend('postgres', {
  runner: { describe, it },
  concurrency: 10,
  shortTtlMs: 600,
  traits: {
    modes: ['exclusive', 'shared', 'permits'],
    fence: 'strict',
    wakeUp: 'queue',
    heartbeatWaiters: true,
    reserve: true,
  },
  create: () => postgres(server.url, { schema: 'public' }),
  leftovers: () => sqlLeftovers((text) => server.query(text)),
});
