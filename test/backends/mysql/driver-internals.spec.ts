/** Canary tests: they fail when a mysql2 release changes an undocumented member that the backend uses. */
import { afterAll, afterEach, beforeEach, expect, it } from '@jest/globals';
import { createPool, type Pool } from 'mysql2/promise';
import {
  connectionConfigOf,
  coreOf,
  destroyConnection,
  isOldDriver,
  optionsOf,
  streamsOf,
} from '../../../lib/backends/mysql/driver-internals.js';
import { MariadbServer } from '../../support/servers/mariadb-server.js';

const server = await MariadbServer.start();
let pool: Pool;
beforeEach(() => {
  pool = createPool({ uri: server.url, connectionLimit: 3 });
});
afterEach(() => pool.end());
afterAll(() => server.stop());

it('a pool exposes its effective options', () => {
  expect(optionsOf(coreOf(pool))).toMatchObject({ port: server.port, connectionLimit: 3 });
  expect(isOldDriver(coreOf(pool))).toBe(false);
});

it('a pool creates connections from its mutable configuration', async () => {
  Object.assign(connectionConfigOf(coreOf(pool)), { database: 'mysql' });
  expect((await pool.query('SELECT DATABASE() AS name'))[0]).toEqual([{ name: 'mysql' }]);
});

it('a socket is reachable from the pool while connecting, and from its connection', async () => {
  const connecting = pool.getConnection();
  const streams = streamsOf(coreOf(pool));
  destroyConnection(await connecting);
  expect(streams.map(({ destroyed }) => destroyed)).toEqual([true]);
});
