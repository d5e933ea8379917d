import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { redis } from 'nestjs-interlock/redis';
import { describeLockBackend } from 'nestjs-interlock/testing';
import { BackendFixture } from '../support/backends/backend-fixture.js';
import type { RedisServer } from '../support/servers/redis-server.js';
import { failureOf } from '../support/backends/redis-fixture.js';
import { startValkey } from '../support/servers/valkey-server.js';

const fixture = new BackendFixture();
let server: RedisServer;

beforeAll(async () => {
  server = await startValkey();
});

afterAll(async () => {
  await fixture.stopAll();
  await server.stop();
});

it('reports the Valkey version, not the Redis version that Valkey announces', async () => {
  const { backend } = await fixture.start(redis(server.url));
  const version = (await server.info('server')).get('valkey_version');
  expect(version).toMatch(/^\d+\.\d+/);
  expect(await backend.nodes()).toMatchObject([{ state: 'up', version }]);
});

it.each([
  ['cluster node', ['--cluster-enabled', 'yes'], 'redis({ cluster:'],
  ['Sentinel', ['--sentinel'], 'redis({ sentinels:'],
])('rejects the URL of a Valkey %s at startup', async (_, settings, remedy) => {
  await using other = await startValkey(...settings);
  const { certainty, message } = await failureOf(fixture.start(redis(other.url)));
  expect(message).toContain(remedy);
  expect(certainty).toBe('denied');
});

describeLockBackend('redis, on Valkey', {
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
  create: () => redis(server.url),
  leftovers: async () => {
    const names = (await server.call('KEYS', '*')) as string[];
    return names.filter((name) => !/:fence$|:gone:/.test(name));
  },
});
