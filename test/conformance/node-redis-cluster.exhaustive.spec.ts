import { EventEmitter } from 'node:events';
import { afterAll, beforeAll, describe, it } from '@jest/globals';
import { redis } from 'nestjs-interlock/redis';
import { describeLockBackend } from 'nestjs-interlock/testing';
import { createCluster } from 'redis';
import { RedisClusterTopology } from '../support/servers/redis-cluster.js';

let topology: RedisClusterTopology;
let client: ReturnType<typeof createCluster>;

beforeAll(async () => {
  // Many concurrent backends share the client
  EventEmitter.defaultMaxListeners = 100;
  topology = await RedisClusterTopology.start();
  client = createCluster({ rootNodes: topology.nodes.map((socket) => ({ socket })) });
  client.on('error', () => undefined);
  await client.connect();
});

afterAll(async () => {
  client.destroy();
  await topology.stop();
});

describeLockBackend('redis, a cluster with a client of node-redis', {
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
  create: () => redis(client),
  // Fencing tokens and tombstones are documented to remain until they expire.
  leftovers: async () => {
    const names = await Promise.all((await topology.primaries()).map((server) => server.call('KEYS', '*')));
    return (names as string[][]).flat().filter((name) => !/:fence$|:gone:/.test(name));
  },
});
