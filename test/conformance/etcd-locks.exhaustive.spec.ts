import assert from 'node:assert/strict';
import { etcd } from 'nestjs-interlock/etcd';
import { EtcdProxyConnection } from '../support/network/etcd-protocol.js';
import { etcdLeftovers } from '../support/backends/etcd-leftovers.js';
import { EtcdServer } from '../support/servers/etcd-server.js';
import { FaultProxy } from '../support/network/fault-proxy.js';
import { describeLocks } from './locks-suite.js';

let server: EtcdServer;
let proxy: FaultProxy;

describeLocks('etcd', {
  open: async () => {
    server = await EtcdServer.start();
    proxy = await FaultProxy.to(server.port, Math.random, EtcdProxyConnection);
  },
  close: async () => {
    // Killed processes must leave nothing either.
    assert.deepEqual(await etcdLeftovers(server), []);
    await proxy.stop();
    await server.stop();
  },
  create: () => etcd(`http://127.0.0.1:${proxy.port}`),
  processes: () => ['etcd', server.url],
  // etcd leases last whole seconds and exceed the lock's TTL.
  lateMs: 2_000,
  evictionNotifications: { absent: 'a holder in another process finds out by its next renewal' },
  localHandoff: { absent: 'it cannot reserve fencing tokens' },
  killNotifications: async () => proxy.cut(),
});
