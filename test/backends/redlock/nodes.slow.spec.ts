import assert from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';
import { afterEach, beforeEach, describe, expect, it } from '@jest/globals';
import { Redis } from 'ioredis';
import { checkTiming } from '../../../lib/testing/contract/overload-detector.js';
import { redlock, type RedlockOptions } from '../../../lib/backends/redis/index.js';
import type { RedisScript } from '../../../lib/backends/redis/scripts/redis-script.js';
import { voteName } from '../../../lib/backends/redlock/vote-names.js';
import {
  abandonScript,
  evictScript,
  voteScript,
  withdrawScript,
} from '../../../lib/backends/redlock/vote-scripts.js';
import { Locks } from '../../../lib/core/locks.js';
import { isGrant } from '../../../lib/spi/lock-backend.js';
import { BackendFixture } from '../../support/backends/backend-fixture.js';
import { RedisClusterTopology } from '../../support/servers/redis-cluster.js';
import { RedisQuorum } from '../../support/servers/redis-quorum.js';
import { until } from '../../support/until.js';
import { FaultProxy } from '../../support/network/fault-proxy.js';

const fixture = new BackendFixture();
const services: Locks[] = [];
let quorum: RedisQuorum;

async function serve(options: Partial<RedlockOptions> = {}, ttl = 10_000): Promise<Locks> {
  const locks = new Locks(quorum.backend(options), { prefix: 'app', ttl, identity: `s${services.length}` });
  services.push(locks);
  await locks.start();
  return locks;
}

const ask = ({ source }: RedisScript, ...given: string[]): Promise<unknown> =>
  quorum.server(0).call('EVAL', source, 1, voteName('app:a'), ...given);
const vote = (owner: string, fence = ''): Promise<unknown> =>
  ask(voteScript, `${owner}|1|60000|${fence || 0}|`, '60000', fence);

afterEach(async () => {
  await fixture.stopAll();
  await Promise.all(services.splice(0).map((locks) => locks.stop()));
  await quorum?.stop();
});

it('leaves no key without expiry when withdrawing a vote after its token expired', async () => {
  quorum = await RedisQuorum.start(1);
  const server = quorum.server(0);
  const name = voteName('app:a');
  const last = Date.now() * 1000;
  await server.call('SET', `${name}:fence`, last, 'PX', 10_000);
  expect(await vote('w', `${last + 1}`)).toBe(1);
  // Simulates ten minutes passing.
  await server.call('DEL', `${name}:fence`);
  expect(await ask(withdrawScript, 'w', '1')).toBe(1);
  expect(await quorum.names(0)).toEqual([]);
});

it.each([
  { how: 'abandoned', end: () => ask(abandonScript, 'late', '', '60000') },
  { how: 'taken back', end: () => ask(withdrawScript, 'late', '1', '', '60000') },
  { how: 'evicted', end: () => vote('late').then(() => ask(evictScript)) },
])('refuses a free key only to an attempt that was $how before it arrived', async ({ end }) => {
  quorum = await RedisQuorum.start(1);
  await end();
  expect(await vote('late')).toBe(0);
  expect(await vote('late', String(Date.now() * 1000))).toBe(0);
  await vote('other');
  expect(await quorum.server(0).call('GET', voteName('app:a'))).toBe('other|1|60000|0|');
});

describe('redlock() rejects', () => {
  it.each([
    { what: 'two nodes', options: { nodes: ['redis://a', 'redis://b'] }, why: 'received 2 nodes' },
    { what: 'an address that is missing', options: { nodes: ['redis://a', '', 'redis://c'] }, why: 'Node 2' },
    { what: 'no list of nodes', options: 'redis://a,redis://b,redis://c', why: 'pass its nodes' },
    { what: 'an option that it does not know', options: { nodes: [], retry: 3 }, why: 'has no option retry' },
    {
      what: 'a ttl that is none',
      options: { nodes: ['redis://a', 'redis://b', 'redis://c'], maxTtl: -1 },
      why: 'maxTtl',
    },
    {
      what: 'a lockDelay',
      options: { nodes: ['redis://a', 'redis://b', { host: 'c', lockDelay: '5s' }] },
      why: 'lockDelay',
    },
  ])('$what', ({ options, why }) => {
    expect(() => redlock(options as unknown as RedlockOptions)).toThrow(why);
  });

  it('one server under two names', async () => {
    quorum = await RedisQuorum.start(3);
    const [first = '', second = ''] = quorum.urls;
    const nodes = [first, second, first.replace('127.0.0.1', 'localhost')];
    await expect(fixture.start(redlock({ nodes, durable: true }))).rejects.toMatchObject({
      certainty: 'denied',
      message: expect.stringContaining('the same server, which would vote twice'),
    });
  });

  it('too many unreachable nodes, describing each', async () => {
    quorum = await RedisQuorum.start(3);
    await Promise.all([quorum.server(0).kill(), quorum.server(1).kill()]);
    const failure: unknown = await fixture.start(quorum.backend()).catch((error: unknown) => error);
    expect(failure).toMatchObject({ certainty: 'unknown', message: expect.stringMatching(/^1 of 3 nodes/) });
    for (const nth of [0, 1])
      expect(String(failure)).toContain(`Redis at ${quorum.server(nth).address} cannot be reached`);
  });
});

describe('with durable nodes', () => {
  beforeEach(async () => {
    quorum = await RedisQuorum.start(5);
  });

  it('starts without a minority and adds it when it returns', async () => {
    await Promise.all([quorum.server(3).kill(), quorum.server(4).kill()]);
    const locks = await serve({}, 3_000);
    const lease = await locks.acquire('seat');
    expect(await locks.health({ maxAge: 0 })).toMatchObject({ status: 'degraded' });
    await Promise.all([quorum.server(3).restart(), quorum.server(4).restart()]);
    await until(async () => (await locks.health({ maxAge: 0 })).status === 'up', 'all nodes');
    // Renewals restore the holder's missing votes.
    for (const nth of [3, 4])
      await until(
        async () => (await quorum.names(nth)).includes('{app:seat}:vote'),
        `the vote of node ${nth}`,
      );
    await Promise.all([quorum.server(0).kill(), quorum.server(1).kill()]);
    await sleep(3_500);
    lease.assertHeld();
    expect(await lease.release()).toBe(true);
  });

  it('with a majority paused, grants nothing, settles every call and notifies holders in time', async () => {
    const [holder, other] = [await serve({}, 1_000), await serve({}, 1_000)];
    const lease = await holder.acquire('seat');
    const startMs = performance.now();
    for (const nth of [0, 1, 2]) quorum.server(nth).freeze();
    const refusal: unknown = await other.acquire('free', { wait: 0 }).catch((error: unknown) => error);
    expect(refusal).toMatchObject({ name: 'LockUnavailableError' });
    expect(String(refusal)).toContain('3 of 5 nodes are needed');
    expect(await other.health({ maxAge: 0 })).toMatchObject({ status: 'down' });
    await until(() => lease.signal.aborted, 'the loss');
    expect(lease.signal.reason).toMatchObject({ reason: 'silent' });
    checkTiming(() => expect(performance.now() - startMs).toBeLessThan(2_000));
    for (const nth of [0, 1, 2]) quorum.server(nth).thaw();
    const next = await other.acquire('seat', { wait: '10s' });
    expect(await next.release()).toBe(true);
  });

  it('inspects and lists locks despite an unresponsive node', async () => {
    const locks = await serve();
    const lease = await locks.acquire('seat');
    quorum.server(0).freeze();
    expect(await locks.inspect('seat')).toMatchObject({ holders: [{ fence: lease.fence }] });
    const listed: string[] = [];
    for await (const { key } of locks.list('')) listed.push(key);
    expect(listed).toEqual(['seat']);
    quorum.server(0).thaw();
    expect(await lease.release()).toBe(true);
  });

  it('leaves no key after an aborted wait, even on paused nodes', async () => {
    const [holder, other] = [await serve({}, 3_000), await serve({}, 3_000)];
    const lease = await holder.acquire('seat');
    const abort = new AbortController();
    quorum.server(0).freeze();
    const waiter = other.acquire('seat', { signal: abort.signal, wait: Infinity });
    await until(async () => ((await holder.inspect('seat'))?.waiting ?? 0) > 0, 'the waiter');
    void lease.release();
    abort.abort(new Error('over'));
    const leftover = await waiter.catch(() => undefined);
    await leftover?.release();
    quorum.server(0).thaw();
    await until(async () => (await quorum.leftovers()).length === 0, 'clean nodes', 10_000);
  });

  it('a connection that was cut after the claim was sent leaves no key that outlives the release', async () => {
    await using wire = await FaultProxy.to(quorum.server(0).port);
    const nodes = [wire.url, ...quorum.urls.slice(1)];
    const locks = await serve({ nodes }, 30_000);
    for (let round = 0; round < 5; round++) {
      const lost = wire.loseReply((words) => words.some((word) => word.includes('{app:seat}:vote')));
      const lease = await locks.acquire('seat');
      expect(await lease.release()).toBe(true);
      await lost.arrived;
      await until(async () => (await quorum.leftovers()).length === 0, 'clean nodes', 10_000);
      await until(async () => (await locks.health({ maxAge: 0 })).status === 'up', 'the connection');
    }
  });

  it('resolves contention without waiting for an unreachable node', async () => {
    await Promise.all([quorum.server(0).kill(), quorum.server(1).kill()]);
    const pair = [await serve(), await serve()];
    const startMs = performance.now();
    for (let round = 0; round < 50; round++) {
      const leases = await Promise.all(pair.map((locks) => locks.using('seat', { wait: '20s' }, () => 'in')));
      expect(leases).toEqual(['in', 'in']);
    }
    // one connect timeout alone is 5 s
    checkTiming(() => expect(performance.now() - startMs).toBeLessThan(20_000));
  });

  it('refuses a TTL above maxTtl', async () => {
    const locks = await serve();
    await expect(locks.acquire('seat', { ttl: '1m' })).rejects.toThrow('raise maxTtl of redlock()');
    const waiter = await serve({ maxTtl: '1m' });
    expect(await (await waiter.acquire('seat', { ttl: '1m' })).release()).toBe(true);
    // For an unrenewed lock, its own TTL sets the quarantine.
    const firm = await locks.acquire('seat', { ttl: '1m', renew: false });
    const adopted = await (await serve()).adopt(firm.handle());
    expect(await adopted.release()).toBe(true);
  });
});

it('warns of an even number of nodes', async () => {
  quorum = await RedisQuorum.start(4);
  const { reports } = await fixture.start(quorum.backend());
  expect(reports.map(({ message }) => message)).toEqual([
    'redlock() has 4 nodes, which tolerate the loss of 1, the same as 3 nodes; use an odd number.',
  ]);
});

describe('with non-durable nodes', () => {
  const TTL_MS = 3_000;

  beforeEach(async () => {
    quorum = await RedisQuorum.start(3, []);
  });

  it('grants nothing during the restart quarantine and logs its end', async () => {
    const { backend, reports } = await fixture.start(quorum.backend({ durable: false, maxTtl: TTL_MS }));
    expect(reports.map(({ message }) => message)).toEqual([
      expect.stringMatching(
        /no locks are granted until 20\d\d-.*Z: a restarted node may have lost its votes/,
      ),
    ]);
    const claim = fixture.claim({ ttlMs: 1_000 });
    await expect(backend.claim(claim)).rejects.toMatchObject({
      certainty: 'denied',
      message: expect.stringMatching(
        /may have lost votes in a restart, so it does not vote for another \d s/,
      ),
    });
    expect(await backend.nodes()).toEqual(
      Array(3).fill(expect.objectContaining({ state: 'down', error: expect.stringContaining('lost votes') })),
    );
    await until(async () => (await backend.nodes()).every(({ state }) => state === 'up'), 'the votes');
    const answer = await backend.claim(claim);
    assert(isGrant(answer));
    await backend.release(answer);
  });

  it('notifies a holder that loses its bare majority before the next grant', async () => {
    const locks = await serve({ durable: false, maxTtl: TTL_MS }, TTL_MS);
    const other = await serve({ durable: false, maxTtl: TTL_MS }, TTL_MS);
    await until(async () => (await locks.health({ maxAge: 0 })).status === 'up', 'the votes');
    await quorum.server(2).kill();
    const lease = await locks.acquire('seat');
    const lostAtMs = new Promise<number>((resolve) => {
      lease.signal.addEventListener('abort', () => resolve(performance.now()));
    });
    await Promise.all([quorum.server(1).restart(), quorum.server(2).restart()]);
    const next = await other.acquire('seat', { wait: '30s' });
    const nextAtMs = performance.now();
    expect(await lostAtMs).toBeLessThan(nextAtMs);
    expect(next.fence).toBeGreaterThan(lease.fence);
    await next.release();
  });

  it('ignores a vote that was resent to a restarted server', async () => {
    const clients = quorum.urls.map((url) =>
      new Redis(url, { disconnectTimeout: 100 }).on('error', () => undefined),
    );
    try {
      const { backend } = await fixture.start(
        redlock({ nodes: clients, maxTtl: TTL_MS, nodeTimeout: '10s' }),
      );
      await until(async () => (await backend.nodes()).every(({ state }) => state === 'up'), 'the votes');
      await quorum.server(2).kill();
      quorum.server(0).freeze();
      const answer = backend.claim(fixture.claim({ ttlMs: TTL_MS })).catch((error: Error) => error);
      await quorum.server(0).kill();
      await quorum.server(0).restart();
      expect(await answer).toMatchObject({ message: expect.stringContaining('2 of 3 nodes are needed') });
      await until(async () => (await quorum.names(0)).length === 0, 'no vote on it');
    } finally {
      await fixture.stopAll();
      for (const client of clients) client.disconnect();
    }
  });

  it('ignores `durable` for a node without AOF', async () => {
    const { backend } = await fixture.start(quorum.backend({ durable: true, maxTtl: '1h' }));
    expect(await backend.nodes()).toEqual(Array(3).fill(expect.objectContaining({ state: 'down' })));
  });
});

it("counts a cluster node's deciding vote", async () => {
  quorum = await RedisQuorum.start(2);
  const topology = await RedisClusterTopology.start();
  try {
    const nodes = [...quorum.urls, { cluster: topology.nodes }];
    const [one, other] = [
      await serve({ nodes, maxTtl: '3s' }, 3_000),
      await serve({ nodes, maxTtl: '3s' }, 3_000),
    ];
    await quorum.server(0).kill();
    // in all slots
    const keys = Array.from({ length: 12 }, (_, nth) => `key-${nth}`);
    const lease = await one.acquire(keys, { wait: '30s' });
    await lease.extend('3s');
    for (const key of keys) expect(await other.tryAcquire(key)).toBeNull();
    const next = other.acquire(keys, { wait: '30s' });
    expect(await lease.release()).toBe(true);
    expect((await next).fence).toBeGreaterThan(lease.fence);
  } finally {
    await Promise.all(services.splice(0).map((locks) => locks.stop()));
    await topology.stop();
  }
});
