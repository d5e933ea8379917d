import { afterAll, beforeAll, describe, it } from '@jest/globals';
import { redis } from 'nestjs-interlock/redis';
import { describeLockBackend } from 'nestjs-interlock/testing';
import { RedisClusterTopology } from '../support/servers/redis-cluster.js';

let topology: RedisClusterTopology;

beforeAll(async () => {
  topology = await RedisClusterTopology.start();
});

afterAll(() => topology.stop());

describeLockBackend('redis, a cluster', {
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
  create: () => redis({ cluster: topology.nodes }),
  // Fencing tokens and tombstones are documented to remain until they expire.
  leftovers: async () => {
    const names = await Promise.all((await topology.primaries()).map((server) => server.call('KEYS', '*')));
    return (names as string[][]).flat().filter((name) => !/:fence$|:gone:/.test(name));
  },
});
