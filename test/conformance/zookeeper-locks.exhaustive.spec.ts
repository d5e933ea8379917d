import assert from 'node:assert/strict';
import { zookeeper } from 'nestjs-interlock/zookeeper';
import { FaultProxy } from '../support/network/fault-proxy.js';
import { zookeeperLeftovers } from '../support/backends/zookeeper-leftovers.js';
import { ZookeeperProxyConnection } from '../support/network/zookeeper-protocol.js';
import { ZookeeperServer } from '../support/servers/zookeeper-server.js';
import { describeLocks } from './locks-suite.js';

let server: ZookeeperServer;
let proxy: FaultProxy;

describeLocks('zookeeper', {
  open: async () => {
    server = await ZookeeperServer.start();
    proxy = await FaultProxy.to(server.port, Math.random, ZookeeperProxyConnection);
  },
  close: async () => {
    // Killed processes must leave nothing either.
    assert.deepEqual(await zookeeperLeftovers(server), []);
    await proxy.stop();
    await server.stop();
  },
  create: () => zookeeper(`127.0.0.1:${proxy.port}`),
  processes: () => ['zookeeper', server.url],
  evictionNotifications: { absent: 'a holder in another process finds out by its next renewal' },
  localHandoff: { absent: 'it cannot reserve fencing tokens' },
  killNotifications: async () => proxy.cut(),
});
