import { afterAll, beforeAll, describe, it } from '@jest/globals';
import { postgres } from 'nestjs-interlock/postgres';
import { describeLockBackend } from 'nestjs-interlock/testing';
import { PostgresServer } from '../support/servers/postgres-server.js';
import { sqlLeftovers } from '../support/backends/sql-leftovers.js';

let server: PostgresServer;

beforeAll(async () => {
  server = await PostgresServer.start();
});

afterAll(() => server.stop());

describeLockBackend('postgres with a lockDelay, and one connection with a lock_timeout', {
  runner: { describe, it },
  concurrency: 10,
  shortTtlMs: 600,
  traits: {
    modes: ['exclusive', 'shared', 'permits'],
    fence: 'strict',
    wakeUp: 'queue',
    heartbeatWaiters: true,
    reserve: true,
    lockDelayMs: 1_000,
  },
  // This disables the fast path.
  create: () =>
    postgres(server.url, { schema: 'public', lockDelay: 1_000, name: 'delayed', max: 1, lock_timeout: 800 }),
  leftovers: () => sqlLeftovers((text) => server.query(text), 'delayed'),
});
