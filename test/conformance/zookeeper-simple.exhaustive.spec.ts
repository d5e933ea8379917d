import { afterAll, beforeAll, describe, it } from '@jest/globals';
import { describeLockBackend } from 'nestjs-interlock/testing';
import { zookeeper } from 'nestjs-interlock/zookeeper';
import { zookeeperLeftovers } from '../support/backends/zookeeper-leftovers.js';
import { ZookeeperServer } from '../support/servers/zookeeper-server.js';

let server: ZookeeperServer;

beforeAll(async () => {
  server = await ZookeeperServer.start();
});

afterAll(() => server.stop());

describeLockBackend('zookeeper, the simple recipe', {
  runner: { describe, it },
  concurrency: 8,
  shortTtlMs: 600,
  traits: { modes: ['exclusive'], fence: 'strict', wakeUp: 'notify', heartbeatWaiters: true },
  create: () => zookeeper(server.url, { recipe: 'simple' }),
  leftovers: () => zookeeperLeftovers(server),
});
