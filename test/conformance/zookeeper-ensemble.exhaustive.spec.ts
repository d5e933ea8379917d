import { afterAll, beforeAll, describe, it } from '@jest/globals';
import { describeLockBackend } from 'nestjs-interlock/testing';
import { zookeeper } from 'nestjs-interlock/zookeeper';
import { zookeeperLeftovers } from '../support/backends/zookeeper-leftovers.js';
import { ZookeeperEnsemble } from '../support/servers/zookeeper-server.js';

let ensemble: ZookeeperEnsemble;

beforeAll(async () => {
  ensemble = await ZookeeperEnsemble.start();
});

afterAll(() => ensemble.stop());

describeLockBackend('zookeeper, three servers', {
  runner: { describe, it },
  concurrency: 8,
  shortTtlMs: 600,
  traits: {
    modes: ['exclusive', 'shared', 'permits'],
    fence: 'strict',
    wakeUp: 'queue',
    heartbeatWaiters: true,
  },
  create: () => zookeeper(ensemble.url),
  leftovers: async () => zookeeperLeftovers(await ensemble.leader()),
});
