import assert from 'node:assert/strict';
import type { LockBackend } from '../../lib/spi/lock-backend.js';
import { PostgresServer } from '../support/servers/postgres-server.js';
import { sqlLeftovers } from '../support/backends/sql-leftovers.js';
import { describeLocks } from './locks-suite.js';

/** Runs the locks suite on PostgreSQL. */
export function describePostgresLocks(
  name: string,
  kind: string,
  create: (url: string) => LockBackend,
): void {
  let server: PostgresServer;
  describeLocks(name, {
    open: async () => {
      server = await PostgresServer.start();
    },
    close: async () => {
      // Killed processes must leave nothing either.
      assert.deepEqual(await sqlLeftovers((text) => server.query(text)), []);
      await server.stop();
    },
    create: () => create(server.url),
    processes: () => [kind, server.url],
    killNotifications: async () => {
      assert(
        (await server.terminate('LISTEN %')) + (await server.terminate('SELECT 1')) > 0,
        'somebody listens',
      );
    },
  });
}
