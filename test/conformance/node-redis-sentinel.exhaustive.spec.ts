import { EventEmitter } from 'node:events';
import { afterAll, beforeAll, describe, it } from '@jest/globals';
import { redis } from 'nestjs-interlock/redis';
import { describeLockBackend } from 'nestjs-interlock/testing';
import { createSentinel } from 'redis';
import { RedisSentinelTopology } from '../support/servers/redis-sentinel.js';

let topology: RedisSentinelTopology;
let client: ReturnType<typeof createSentinel>;

beforeAll(async () => {
  // Many concurrent backends share the client
  EventEmitter.defaultMaxListeners = 100;
  topology = await RedisSentinelTopology.start();
  client = createSentinel({ name: topology.name, sentinelRootNodes: [...topology.sentinels] });
  client.on('error', () => undefined);
  await client.connect();
});

afterAll(async () => {
  await client.destroy();
  await topology.stop();
});

describeLockBackend('redis, by Sentinels with a client of node-redis', {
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
    const names = (await (await topology.primary()).call('KEYS', '*')) as string[];
    return names.filter((name) => !/:fence$|:gone:/.test(name));
  },
});
