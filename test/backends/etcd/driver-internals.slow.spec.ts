/** Canary test: it fails when a grpc-js release changes an undocumented member that the backend uses. */
import { once } from 'node:events';
import { createServer, type AddressInfo, type Socket } from 'node:net';
import { expect, it } from '@jest/globals';
import { EtcdClient } from '../../../lib/backends/etcd/client/etcd-client.js';
import { systemClock } from '../../../lib/common/time/clock.js';
import { until } from '../../support/until.js';

it.each([
  ['HTTP/2', undefined],
  ['TLS', {}],
])('a connection whose %s handshake is unanswered is closed', async (_, tls) => {
  const sockets: Socket[] = [];
  const silent = createServer((socket) => sockets.push(socket.on('error', () => undefined).resume()));
  await once(silent.listen(0, '127.0.0.1'), 'listening');
  const address = `localhost:${(silent.address() as AddressInfo).port}`;
  const client = await EtcdClient.open({ addresses: [address], tls, login: undefined, clock: systemClock });
  try {
    await expect(client.call('Maintenance/Status', {})).rejects.toThrow('not responding');
    await until(() => sockets.length > 0 && sockets.every(({ closed }) => closed), 'it is closed', 10_000);
  } finally {
    client.close();
    for (const socket of sockets) socket.destroy();
    silent.close();
  }
});
