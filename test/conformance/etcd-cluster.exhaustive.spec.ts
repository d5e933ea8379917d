import { afterAll, beforeAll, describe, it } from '@jest/globals';
import { etcd } from 'nestjs-interlock/etcd';
import { describeLockBackend } from 'nestjs-interlock/testing';
import { etcdLeftovers } from '../support/backends/etcd-leftovers.js';
import { EtcdCluster } from '../support/servers/etcd-server.js';

let cluster: EtcdCluster;

beforeAll(async () => {
  cluster = await EtcdCluster.start();
});

afterAll(() => cluster.stop());

describeLockBackend('etcd, three members', {
  runner: { describe, it },
  concurrency: 8,
  shortTtlMs: 600,
  traits: {
    modes: ['exclusive', 'shared', 'permits'],
    fence: 'strict',
    wakeUp: 'queue',
    heartbeatWaiters: true,
  },
  create: () => etcd(cluster.url),
  leftovers: async () => etcdLeftovers(await cluster.leader()),
});
