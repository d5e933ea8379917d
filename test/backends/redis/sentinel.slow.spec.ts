import { afterAll, afterEach, beforeAll, describe, expect, it } from '@jest/globals';
import { Redis } from 'ioredis';
import { variants } from '../../support/variants.js';
import type { Grant, LockBackend } from '../../../lib/spi/lock-backend.js';
import { redis } from '../../../lib/backends/redis/index.js';
import { BackendFixture, type Client } from '../../support/backends/backend-fixture.js';
import { RedisSentinelTopology } from '../../support/servers/redis-sentinel.js';
import { RedisServer } from '../../support/servers/redis-server.js';
import { busy, failureOf, granted, listenTo, until } from '../../support/backends/redis-fixture.js';
import { freePort } from '../../support/network/ports.js';

describe('locks behind Redis Sentinels', () => {
  const fixture = new BackendFixture();
  let topology: RedisSentinelTopology;
  beforeAll(async () => {
    topology = await RedisSentinelTopology.start();
  });
  afterEach(async () => {
    await fixture.stopAll();
    await topology.heal();
    await (await topology.primary()).call('FLUSHALL');
  });
  afterAll(() => topology.stop());

  const connect = (more: object = {}): Promise<Client> =>
    fixture.start(redis({ sentinels: topology.sentinels, name: topology.name, ...more }));

  it('reports the primary, replicas and Sentinels, including dead ones', async () => {
    const { backend } = await connect();
    const before = await backend.nodes();
    expect(before.map(({ role, state }) => `${role} ${state}`)).toEqual([
      'primary up',
      'replica up',
      'replica up',
      'sentinel up',
      'sentinel up',
      'sentinel up',
    ]);
    const [replica] = await topology.replicas();
    const [, guard] = topology.sentinelServers;
    await Promise.all([replica!.kill(), guard!.kill()]);
    const after = await backend.nodes();
    expect(after.filter(({ state }) => state === 'down')).toEqual([
      { node: replica!.address, role: 'replica', state: 'down', spare: true, error: expect.any(String) },
      { node: guard!.address, role: 'sentinel', state: 'down', spare: true, error: expect.any(String) },
    ]);
  });

  it('takes the database from an additional URL without a host', async () => {
    const { backend } = await fixture.start(
      redis('redis:///2', { sentinels: topology.sentinels, name: topology.name }),
    );
    await granted(backend, fixture.claim());
    expect(await (await topology.primary()).call('INFO', 'keyspace')).toMatch(/^db2:keys=[^0]/m);
  });

  const targets = [
    {
      what: 'a client of our own',
      target: () => redis({ sentinels: topology.sentinels, name: topology.name }),
    },
    { what: 'a user-supplied client', target: () => redis(client({})) },
  ];

  it.each(variants(targets, 1))('continues after a clean failover, with $what', async ({ target }) => {
    const { backend, doubts } = await fixture.start(target());
    const holder = await granted(backend, fixture.claim());
    const place = await busy(backend, fixture.claim({ queue: true }));
    const listener = listenTo(place);
    const before = await topology.primary();
    await before.call('WAIT', 2, 1000);
    await topology.failOver();
    await until(() => doubts.includes(undefined) && listener.hints > 0, 'the doubt and a hint');
    await renewed(backend, holder);
    // Its queue entry has expired by now.
    await place.retry();
    const { hints } = listener;
    expect(await backend.release(holder)).toBe('released');
    await until(() => listener.hints > hints, 'a hint over the new subscription');
    const next = (await place.retry()) as Grant;
    expect(next.fence).toBeGreaterThan(holder.fence);
  });

  it.each(variants(targets))('continues after the primary dies, with $what', async ({ target }) => {
    const { backend, doubts } = await fixture.start(target());
    const holder = await granted(backend, fixture.claim());
    const before = await topology.primary();
    await before.call('WAIT', 2, 1000);
    await before.kill();
    await until(() => doubts.includes(undefined), 'the doubt');
    await renewed(backend, holder);
  });

  it('leaves a paused primary', async () => {
    const { backend } = await connect();
    const holder = await granted(backend, fixture.claim());
    const before = await topology.primary();
    await before.call('WAIT', 2, 1000);
    before.freeze();
    await topology.successorOf(before);
    await renewed(backend, holder);
  });

  it("leaves a paused primary during a user-supplied client's handshake", async () => {
    const mine = client({ disconnectTimeout: 50 });
    const { backend } = await fixture.start(redis(mine));
    const holder = await granted(backend, fixture.claim());
    const before = await topology.primary();
    await before.call('WAIT', 2, 1000);
    before.freeze();
    mine.disconnect(true);
    await until(() => mine.status === 'connect', 'a handshake with the frozen one');
    await topology.successorOf(before);
    await renewed(backend, holder);
  });

  it.each(targets)('leaves an old primary that was not demoted, with $what', async ({ target }) => {
    const { backend } = await fixture.start(target());
    const before = await topology.primary();
    await before.call('ACL', 'SETUSER', 'default', '-slaveof', '-replicaof');
    try {
      const after = await topology.failOver();
      const arrives = async (): Promise<boolean> => {
        const claim = fixture.claim({ key: `trial:${performance.now()}` });
        await backend.claim(claim).catch(() => undefined);
        return (await after.call('EXISTS', `{${claim.key}}`)) === 1;
      };
      await until(arrives, 'a claim at the new primary');
      expect((await before.info('replication')).get('role')).toBe('master');
    } finally {
      await before.call('ACL', 'SETUSER', 'default', '+slaveof', '+replicaof');
    }
  });

  it('denies requests to a demoted primary and queries the Sentinels again', async () => {
    await using primary = await RedisServer.start();
    // A Sentinel that cannot reach its quorum alone.
    const file = [`sentinel monitor lone 127.0.0.1 ${primary.port} 2`];
    await using guard = await RedisServer.launch({ settings: ['--sentinel'], file });
    const sentinels = [{ host: '127.0.0.1', port: guard.port }];
    for (const target of [redis({ sentinels, name: 'lone' }), redis(client({ sentinels, name: 'lone' }))]) {
      const { backend, doubts } = await fixture.start(target);
      await primary.call('REPLICAOF', '127.0.0.1', 1);
      const refusal = await failureOf(backend.claim(fixture.claim()));
      expect(refusal).toMatchObject({
        certainty: 'denied',
        message: expect.stringContaining('it is a read-only replica'),
      });
      await primary.call('REPLICAOF', 'NO', 'ONE');
      // nothing but the refusal can have cut the connection
      await until(() => doubts.includes(undefined), 'the doubt after the connection was found again');
      await granted(backend, fixture.claim());
      await fixture.stopAll();
      await primary.call('FLUSHALL');
    }
  });

  it('explains an unknown primary name', async () => {
    const { certainty, message } = await failureOf(connect({ name: 'nobody' }));
    expect(certainty).toBe('denied');
    expect(message).toMatch(
      /^Redis at nobody \(by the Sentinels 127\.0\.0\.1:\d+, .*\) cannot be used: the Sentinels monitor no primary with that name: correct `name` \(/,
    );
  });

  it('explains that no Sentinel is reachable', async () => {
    const port = await freePort();
    const { message } = await failureOf(connect({ sentinels: [{ host: '127.0.0.1', port }] }));
    expect(message).toContain('cannot be reached (');
    expect(message).toContain(`127.0.0.1:${port}`);
  });

  it('explains an address that leads to the wrong kind of server', async () => {
    const [guard] = topology.sentinelServers;
    const [server] = topology.servers;
    const address = (of: RedisServer | undefined): object => ({ host: '127.0.0.1', port: of!.port });
    expect((await failureOf(fixture.start(redis(guard!.url)))).message).toContain(
      'it is a Sentinel; use redis({ sentinels: [address], name }) with the name of the primary',
    );
    expect((await failureOf(connect({ sentinels: [address(server)] }))).message).toContain(
      'it is not a Sentinel: pass its address to redis() without `sentinels`',
    );
    for (const wrong of [guard, server]) {
      expect((await failureOf(fixture.start(redis({ cluster: [address(wrong)] })))).message).toContain(
        'it is not a cluster node: pass its address to redis() without `cluster`',
      );
    }
    const [replica] = await topology.replicas();
    expect((await failureOf(fixture.start(redis(replica!.url)))).message).toContain(
      'it is a read-only replica: connect to the primary',
    );
  });

  it('works if the first Sentinel is dead or paused', async () => {
    const [first] = topology.sentinelServers;
    await first!.kill();
    const { backend } = await connect();
    await granted(backend, fixture.claim());
    await first!.restart();
    first!.freeze();
    const other = await connect();
    await granted(other.backend, fixture.claim({ key: 'trial:other' }));
  });

  const clients: Redis[] = [];
  afterEach(() => clients.splice(0).forEach((made) => made.disconnect()));

  function client(options: object): Redis {
    const made = new Redis({ sentinels: topology.sentinels, name: topology.name, ...options });
    made.on('error', () => undefined);
    clients.push(made);
    return made;
  }

  async function renewed(backend: LockBackend, grant: Grant): Promise<void> {
    const outcome = (): Promise<unknown> =>
      backend.renew([grant]).then(
        ([word]) => word,
        () => 'failed',
      );
    await until(async () => (await outcome()) === 'renewed', 'a renewal');
  }
});
