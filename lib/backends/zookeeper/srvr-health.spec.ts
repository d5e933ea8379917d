import { expect, it } from '@jest/globals';
import { once } from 'node:events';
import { createServer, type AddressInfo } from 'node:net';
import { systemClock } from '../../common/time/clock.js';
import { healthOf } from './srvr-health.js';

it.each([
  { isConnected: true, role: 'connected' },
  { isConnected: false, role: 'unknown' },
])('reports a server that disallows srvr as up, with the role $role', async ({ isConnected, role }) => {
  const server = createServer((socket) => {
    socket.once('data', () => socket.end('srvr is not executed because it is not in the whitelist.\n'));
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  const host = { host: '127.0.0.1', port: (server.address() as AddressInfo).port };
  const transport = { clock: systemClock, tls: undefined, login: undefined };
  const health = await healthOf(host, transport, 60_000, isConnected);
  server.close();
  expect(health).toMatchObject({ state: 'up', role });
});
