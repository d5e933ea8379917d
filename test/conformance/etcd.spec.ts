import { afterAll, beforeAll, describe, it } from '@jest/globals';
import { etcd } from 'nestjs-interlock/etcd';
import { etcdLeftovers } from '../support/backends/etcd-leftovers.js';
import { EtcdServer } from '../support/servers/etcd-server.js';
import { describeLockBackend } from './short-contract.js';

let server: EtcdServer;

beforeAll(async () => {
  server = await EtcdServer.start();
});

afterAll(() => server.stop());

describeLockBackend('etcd', {
  runner: { describe, it },
  concurrency: 8,
  shortTtlMs: 600,
  traits: {
    modes: ['exclusive', 'shared', 'permits'],
    fence: 'strict',
    wakeUp: 'queue',
    heartbeatWaiters: true,
  },
  create: () => etcd(server.url),
  leftovers: () => etcdLeftovers(server),
});
