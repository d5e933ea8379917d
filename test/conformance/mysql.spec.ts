import { afterAll, beforeAll, describe, it } from '@jest/globals';
import { mysql } from 'nestjs-interlock/mysql';
import { MariadbServer } from '../support/servers/mariadb-server.js';
import { AS_MYSQL } from '../support/servers/mysql-by-url.js';
import { mysqlLeftovers } from '../support/backends/sql-leftovers.js';
import { describeLockBackend } from './short-contract.js';

let server: MariadbServer;

beforeAll(async () => {
  server = await MariadbServer.start(...AS_MYSQL);
});

afterAll(() => server.stop());

describeLockBackend('mysql, on MariaDB', {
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
