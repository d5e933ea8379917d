import { afterAll, beforeAll, describe, it } from '@jest/globals';
import { redis } from 'nestjs-interlock/redis';
import { describeLockBackend } from 'nestjs-interlock/testing';
import { Certificate } from '../support/servers/certificate.js';
import { clusterWithNames, TLS_PORTS_ABOVE } from '../support/servers/cluster-with-names.js';
import type { RedisClusterTopology } from '../support/servers/redis-cluster.js';

let certificate: Certificate;
let topology: RedisClusterTopology;

beforeAll(async () => {
  certificate = await Certificate.issue('DNS:localhost');
  topology = await clusterWithNames(certificate);
});

afterAll(async () => {
  await topology.stop();
  await certificate.remove();
});

describeLockBackend('redis, a cluster that announces names, over TLS', {
  runner: { describe, it },
  concurrency: 8,
  shortTtlMs: 600,
  traits: {
    modes: ['exclusive', 'shared', 'permits'],
    fence: 'clocked',
    wakeUp: 'queue',
    heartbeatWaiters: true,
    reserve: true,
  },
  create: async () =>
    redis({
      cluster: topology.servers.map(({ port }) => `rediss://localhost:${port + TLS_PORTS_ABOVE}`),
      redisOptions: { tls: { ca: await certificate.read() } },
    }),
  leftovers: async () => {
    const names = await Promise.all((await topology.primaries()).map((server) => server.call('KEYS', '*')));
    return (names as string[][]).flat().filter((name) => !/:fence$|:gone:/.test(name));
  },
});
