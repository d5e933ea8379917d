import assert from 'node:assert/strict';
import type { LockBackend } from '../../lib/spi/lock-backend.js';
import type { MysqlFlavor } from '../support/servers/mysql-by-url.js';
import { mysqlLeftovers } from '../support/backends/sql-leftovers.js';
import { describeLocks } from './locks-suite.js';

/** Runs the locks suite on MySQL or MariaDB. */
export function describeMysqlLocks(
  flavor: MysqlFlavor,
  name: string,
  kind: string,
  create: (url: string) => LockBackend,
): void {
  let server: Awaited<ReturnType<MysqlFlavor['start']>>;
  describeLocks(`${name}, on ${flavor.name}`, {
    open: async () => {
      server = await flavor.start();
    },
    close: async () => {
      // Killed processes must leave nothing either.
      assert.deepEqual(await mysqlLeftovers((sql) => server.query(sql)), []);
      await server.stop();
    },
    create: () => create(server.url),
    processes: () => [kind, server.url],
    evictionNotifications: { absent: 'the server has no notifications' },
    killNotifications: { absent: 'waiters poll' },
  });
}
