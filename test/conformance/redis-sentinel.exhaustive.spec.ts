import { afterAll, beforeAll, describe, it } from '@jest/globals';
import { redis } from 'nestjs-interlock/redis';
import { describeLockBackend } from 'nestjs-interlock/testing';
import { RedisSentinelTopology } from '../support/servers/redis-sentinel.js';

let topology: RedisSentinelTopology;

beforeAll(async () => {
  topology = await RedisSentinelTopology.start();
});

afterAll(() => topology.stop());

describeLockBackend('redis, by Sentinels', {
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
  create: () => redis({ sentinels: topology.sentinels, name: topology.name }),
  // Fencing tokens and tombstones are documented to remain until they expire.
  leftovers: async () => {
    const names = (await (await topology.primary()).call('KEYS', '*')) as string[];
    return names.filter((name) => !/:fence$|:gone:/.test(name));
  },
});
