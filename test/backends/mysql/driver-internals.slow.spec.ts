/** Canary tests: they fail when a mysql2 release changes an undocumented member that the backend uses. */
import { afterAll, afterEach, beforeEach, expect, it } from '@jest/globals';
import { createPool, type Pool } from 'mysql2/promise';
import {
  connectionConfigOf,
  coreOf,
  destroyConnection,
  hasIdleConnection,
  isEnding,
  isOldDriver,
  onEachSocket,
  optionsOf,
  poolLike,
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

it('a pool reveals that it is ending, and can then be copied with its options and listeners', async () => {
  const given = createPool({ uri: server.url, connectionLimit: 2 });
  given.pool.on('connection', (connection) => connection.query("SET @shop = 'set up'"));
  expect(isEnding(coreOf(given))).toBe(false);
  const ended = given.end();
  expect(isEnding(coreOf(given))).toBe(true);
  await ended;
  const copy = poolLike(coreOf(given)) as Pool;
  const [rows] = await copy.query('SELECT @shop AS state').finally(() => copy.end());
  expect([rows, optionsOf(coreOf(copy)).connectionLimit]).toEqual([[{ state: 'set up' }], 2]);
});

it('a socket is reachable from the pool while connecting, and from its connection', async () => {
  const connecting = pool.getConnection();
  const streams = streamsOf(coreOf(pool));
  destroyConnection(await connecting);
  expect(streams.map(({ destroyed }) => destroyed)).toEqual([true]);
});

it('a pool reveals the end of a login, the ID of the session, and whether it is idle', async () => {
  const core = coreOf(pool);
  let id: unknown;
  onEachSocket(core, (_, opened) => opened.once('connect', () => (id = opened.threadId)));
  const connection = await pool.getConnection();
  expect((await connection.query('SELECT CONNECTION_ID() AS id'))[0]).toEqual([{ id }]);
  expect(hasIdleConnection(core)).toBe(false);
  connection.release();
  expect(hasIdleConnection(core)).toBe(true);
});

it('a pool reveals each socket that it opens, also for a request that was queued', async () => {
  const sockets: unknown[] = [];
  onEachSocket(coreOf(pool), (socket) => sockets.push(socket));
  const connections = await Promise.all([1, 2, 3].map(() => pool.getConnection()));
  const queued = pool.getConnection();
  expect(sockets).toEqual(streamsOf(coreOf(pool)));
  for (const connection of connections) destroyConnection(connection);
  (await queued).release();
  await pool.query('SELECT 1');
  expect(new Set(sockets).size).toBe(4);
  expect(sockets).toHaveLength(4);
});
