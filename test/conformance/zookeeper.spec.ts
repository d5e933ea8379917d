import { afterAll, beforeAll, describe, it } from '@jest/globals';
import { zookeeper } from 'nestjs-interlock/zookeeper';
import { zookeeperLeftovers } from '../support/backends/zookeeper-leftovers.js';
import { ZookeeperServer } from '../support/servers/zookeeper-server.js';
import { describeLockBackend } from './short-contract.js';

let server: ZookeeperServer;

beforeAll(async () => {
  server = await ZookeeperServer.start();
});

afterAll(() => server.stop());

describeLockBackend('zookeeper', {
  runner: { describe, it },
  concurrency: 8,
  shortTtlMs: 600,
  traits: {
    modes: ['exclusive', 'shared', 'permits'],
    fence: 'strict',
    wakeUp: 'queue',
    heartbeatWaiters: true,
  },
  create: () => zookeeper(server.url),
  leftovers: () => zookeeperLeftovers(server),
});
