import { EventEmitter } from 'node:events';
import { afterAll, beforeAll, describe, it } from '@jest/globals';
import { redis } from 'nestjs-interlock/redis';
import { describeLockBackend } from 'nestjs-interlock/testing';
import { createSentinel } from 'redis';
import { RedisSentinelTopology } from '../support/servers/redis-sentinel.js';

let world: RedisSentinelTopology;
let client: ReturnType<typeof createSentinel>;

beforeAll(async () => {
  // many backends at once share the client
  EventEmitter.defaultMaxListeners = 100;
  world = await RedisSentinelTopology.start();
  client = createSentinel({ name: world.name, sentinelRootNodes: [...world.sentinels] });
  client.on('error', () => undefined);
  await client.connect();
});

afterAll(async () => {
  await client.destroy();
  await world.stop();
});

describeLockBackend('redis, by Sentinels with a client of node-redis', {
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
  // what is documented to stay for a while: the last fence, and marks of owners who gave up
  leftovers: async () => {
    const names = (await (await world.primary()).call('KEYS', '*')) as string[];
    return names.filter((name) => !/:fence$|:gone:/.test(name));
  },
});
