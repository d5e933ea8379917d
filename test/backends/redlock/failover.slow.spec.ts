import assert from 'node:assert/strict';
import { afterEach, beforeEach, expect, it } from '@jest/globals';
import { redlock, type RedisOptions } from '../../../lib/backends/redis/index.js';
import { isGrant } from '../../../lib/spi/lock-backend.js';
import { BackendFixture } from '../../support/backends/backend-fixture.js';
import { RedisQuorum } from '../../support/servers/redis-quorum.js';
import { RedisSentinelTopology } from '../../support/servers/redis-sentinel.js';
import { until } from '../../support/until.js';

const fixture = new BackendFixture();
let singles: RedisQuorum;
let topology: RedisSentinelTopology;

beforeEach(async () => {
  [singles, topology] = await Promise.all([
    RedisQuorum.start(2),
    RedisSentinelTopology.start('--appendonly', 'yes'),
  ]);
});

afterEach(async () => {
  await fixture.stopAll();
  await Promise.all([singles.stop(), topology.stop()]);
});

/** Two single servers, and a primary behind Sentinels. */
function nodes(more: RedisOptions = {}): (string | RedisOptions)[] {
  return [...singles.urls, { sentinels: topology.sentinels, name: topology.name, ...more }];
}

it('warns of a node whose failover can lose votes, and quarantines it after one', async () => {
  const { backend, reports } = await fixture.start(redlock({ nodes: nodes(), durable: true, maxTtl: '3s' }));
  expect(reports.map(({ message }) => message)).toEqual([
    expect.stringMatching(
      /^A failover of the redlock\(\) node locks .*`replicas: 1` for that node, or use a standalone server\.$/,
    ),
  ]);
  const isWary = async (): Promise<boolean> =>
    (await backend.nodes()).some(({ error = '' }) => error.includes('may have lost votes'));
  // A failover may have happened just before startup.
  expect(await isWary()).toBe(true);
  await until(async () => (await backend.nodes()).every(({ state }) => state === 'up'), 'all votes');
  await topology.failOver();
  await until(isWary, 'the new primary is not trusted');
  const answer = await backend.claim(fixture.claim({ ttlMs: 3_000 }));
  assert(isGrant(answer));
  expect(await backend.release(answer)).toBe('released');
});

it('keeps votes through a failover with `replicas: 1`, without quarantine', async () => {
  const backend = redlock({ nodes: nodes({ replicas: 1 }), durable: true, maxTtl: '1h' });
  const { reports } = await fixture.start(backend);
  expect(reports).toEqual([]);
  const answer = await backend.claim(fixture.claim({ ttlMs: 60_000 }));
  assert(isGrant(answer));
  await topology.failOver();
  await until(async () => (await backend.nodes()).every(({ state }) => state === 'up'), 'the new primary');
  // without one of the others, that vote decides
  await singles.server(0).kill();
  expect(await backend.renew([answer])).toEqual(['renewed']);
  expect(await backend.release(answer)).toBe('released');
});
