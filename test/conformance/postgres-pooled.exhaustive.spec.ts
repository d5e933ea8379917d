import { afterAll, beforeAll, describe, it } from '@jest/globals';
import { postgres } from 'nestjs-interlock/postgres';
import { describeLockBackend } from 'nestjs-interlock/testing';
import { Pgbouncer } from '../support/servers/pgbouncer.js';
import { PostgresServer } from '../support/servers/postgres-server.js';
import { sqlLeftovers } from '../support/backends/sql-leftovers.js';

describe.each(['session', 'transaction'] as const)('behind PgBouncer in %s mode', (mode) => {
  let server: PostgresServer;
  let bouncer: Pgbouncer;

  beforeAll(async () => {
    server = await PostgresServer.start();
    bouncer = await Pgbouncer.start(server, 40, mode);
  });

  afterAll(async () => {
    await bouncer.stop();
    await server.stop();
  });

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
    // LISTEN does not work in transaction mode.
    create: () =>
      postgres(bouncer.url, { schema: 'public', ...(mode === 'session' ? {} : { listen: server.url }) }),
    leftovers: () => sqlLeftovers((text) => server.query(text)),
  });
});
