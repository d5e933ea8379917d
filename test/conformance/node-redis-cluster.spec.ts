import { EventEmitter } from 'node:events';
import { afterAll, beforeAll, describe, it } from '@jest/globals';
import { redis } from 'nestjs-interlock/redis';
import { describeLockBackend } from 'nestjs-interlock/testing';
import { createCluster } from 'redis';
import { RedisClusterTopology } from '../support/servers/redis-cluster.js';

let world: RedisClusterTopology;
let client: ReturnType<typeof createCluster>;

beforeAll(async () => {
  // many backends at once share the client
  EventEmitter.defaultMaxListeners = 100;
  world = await RedisClusterTopology.start();
  client = createCluster({ rootNodes: world.nodes.map((socket) => ({ socket })) });
  client.on('error', () => undefined);
  await client.connect();
});

afterAll(async () => {
  client.destroy();
  await world.stop();
});

describeLockBackend('redis, a cluster with a client of node-redis', {
  runner: { describe, it },
  sideBySide: 8,
  shortTtlMs: 600,
  traits: {
    modes: ['exclusive', 'shared', 'permits'],
    fence: 'clocked',
    wakeUp: 'queue',
    stay: true,
    reserve: true,
  },
  create: () => redis(client),
  // what is documented to stay for a while: the last fences, and marks of owners who gave up
  leftovers: async () => {
    const names = await Promise.all((await world.primaries()).map((server) => server.call('KEYS', '*')));
    return (names as string[][]).flat().filter((name) => !/:fence$|:gone:/.test(name));
  },
});
