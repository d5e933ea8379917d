import { afterAll, beforeAll, describe, it } from '@jest/globals';
import { mysql } from 'nestjs-interlock/mysql';
import { describeLockBackend } from 'nestjs-interlock/testing';
import { AS_MYSQL, MARIADB, MYSQL_FLAVORS } from '../support/servers/mysql-by-url.js';
import { mysqlLeftovers } from '../support/backends/sql-leftovers.js';

describe.each(MYSQL_FLAVORS)('on $name', (flavor) => {
  let server: Awaited<ReturnType<typeof flavor.start>>;

  beforeAll(async () => {
    server = await flavor.start(...AS_MYSQL);
  });

  afterAll(() => server.stop());

  if (flavor !== MARIADB) {
    describeLockBackend('mysql', {
      runner: { describe, it },
      concurrency: 6,
      shortTtlMs: 600,
      traits: {
        modes: ['exclusive', 'shared', 'permits'],
        fence: 'strict',
        wakeUp: 'queue',
        heartbeatWaiters: true,
        reserve: true,
      },
      create: () => mysql(server.url),
      leftovers: () => mysqlLeftovers((sql) => server.query(sql)),
    });
    return;
  }

  describeLockBackend('mysql with a lockDelay and a pool of one connection that forgets its session', {
    runner: { describe, it },
    concurrency: 6,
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
      mysql(server.url, {
        lockDelay: 1_000,
        name: 'delayed',
        connectionLimit: 1,
        resetOnRelease: true,
      }),
    leftovers: () => mysqlLeftovers((sql) => server.query(sql), 'delayed'),
  });
});
