import { afterAll, beforeAll, describe, expect, it, jest } from '@jest/globals';
import { appendFile } from 'node:fs/promises';
import { zookeeper } from 'nestjs-interlock/zookeeper';
import {
  OPEN_ACL,
  create,
  getChildren,
  getData,
  setData,
} from '../../../lib/backends/zookeeper/client/requests.js';
import { LockTree } from '../../../lib/backends/zookeeper/lock-tree.js';
import { LockAdmin } from '../../../lib/backends/zookeeper/lock-admin.js';
import { SessionPool } from '../../../lib/backends/zookeeper/session-pool.js';
import { Locks } from '../../../lib/core/locks.js';
import { isGrant, type LockBackend } from '../../../lib/spi/lock-backend.js';
import { runAttemptMix } from '../../support/backends/attempt-mix.js';
import { granted, waiting } from '../../support/backends/claim-results.js';
import { until } from '../../support/until.js';
import { variants } from '../../support/variants.js';
import { ZookeeperData } from '../../support/servers/zookeeper-data.js';
import { isRelease, ticketsOn } from '../../support/network/zookeeper-protocol.js';
import { ZookeeperServer } from '../../support/servers/zookeeper-server.js';
import { ZookeeperFixture } from '../../support/backends/zookeeper-fixture.js';
import { setAcl, ZookeeperAdmin } from '../../support/backends/zookeeper-admin.js';

const MAX_SEQUENCE = 2 ** 31 - 1;
const LONG_TTL_MS = 600_000;
/** Below the session timeout, so that session expiry cannot satisfy a wait. */
const LIMIT_MS = 12_000;
const RECIPES = ['sequential', 'simple'] as const;

let server: ZookeeperServer;
let data: ZookeeperData;
beforeAll(async () => {
  server = await ZookeeperServer.start();
  data = await ZookeeperData.of(server);
  await data.seedCounters({
    'full:sequential': MAX_SEQUENCE - 2,
    'full:simple': MAX_SEQUENCE - 2,
    'full:queue': MAX_SEQUENCE - 1,
    'full:foreign': MAX_SEQUENCE,
  });
});
afterAll(() => server.stop());

function untilRemoved(prefix: string): Promise<void> {
  const isClean = async (): Promise<boolean> =>
    !(await server.paths('/interlock')).some((path) => path.startsWith(`/interlock/${prefix}`));
  return until(isClean, `the removal of ${prefix}`, LIMIT_MS, 100);
}

describe('a key whose sequence counter is exhausted', () => {
  it.each(RECIPES)('has one holder at a time, with increasing tokens (%s)', async (recipe) => {
    await using fixture = new ZookeeperFixture(server);
    const [a, b] = [await fixture.client({ recipe }), await fixture.client()];
    const key = `full:${recipe}`;
    let fence = 0n;
    for (let round = 0; round < 20; round++) {
      const grant = granted(await a.backend.claim(fixture.claim({ key })));
      waiting(await b.backend.claim(fixture.claim({ key })));
      expect(grant.fence).toBeGreaterThan(fence);
      ({ fence } = grant);
      await a.backend.release(grant);
    }
  });

  it('gets a new counter once its holder has released it', async () => {
    await using fixture = new ZookeeperFixture(server);
    const { backend } = await fixture.client();
    const key = 'full:queue';
    const grant = granted(await backend.claim(fixture.claim({ key })));
    const place = waiting(await backend.claim(fixture.claim({ key, queue: true })));
    expect(waiting(await place.retry()).busy.holder).toBe(grant.claim.owner);
    await backend.release(grant);
    granted(await place.retry());
    expect(await fixture.nodes(key)).toEqual([expect.stringMatching(/-0000000000$/)]);
  });

  it('names a foreign node that prevents the reset', async () => {
    await using fixture = new ZookeeperFixture(server);
    await using visitor = await ZookeeperAdmin.connect(server.port);
    await visitor.call(create('/interlock/full:foreign/note', 'persistent', OPEN_ACL));
    const { backend } = await fixture.client();
    await expect(backend.claim(fixture.claim({ key: 'full:foreign' }))).rejects.toThrow(/exhausted.*"note"/);
  });
});

describe('a bystander that pauses after reading an expired lease', () => {
  it.each([
    ['inspect', 'renew'],
    ['claim', 'renew'],
    ['inspect', 'claim'],
  ] as const)('in %s() keeps the lease that %s() has restarted', async (read, restart) => {
    await using fixture = new ZookeeperFixture(server);
    await using visitor = await ZookeeperAdmin.connect(server.port);
    const [holder, { backend, proxy }] = [await fixture.client(), await fixture.client()];
    const claim = fixture.claim({ ttlMs: LONG_TTL_MS });
    const grant = granted(await holder.backend.claim(claim));
    const [path = ''] = await fixture.nodes();
    await visitor.call(setData(path, `${claim.owner} -60000 ${grant.fence}`));
    const pause = proxy.holdReply(([name]) => name === 'get');
    const reading = read === 'inspect' ? backend.inspect(fixture.key) : backend.claim(fixture.claim());
    await pause.arrived;
    if (restart === 'claim') granted(await holder.backend.claim(claim));
    // after a recreation, this would bring the node back to the version that was read
    expect(await holder.backend.renew([grant])).toEqual(['renewed']);
    pause.release();
    const { owner } = claim;
    expect(await reading).toMatchObject(
      read === 'inspect' ? { holders: [{ owner }] } : { busy: { holder: owner } },
    );
    expect(await holder.backend.release(grant)).toBe('released');
  });
});

describe('server-side objects', () => {
  it.each(RECIPES.flatMap((recipe) => variants([1, 2, 3, 4, 5]).map((seed) => ({ recipe, seed }))))(
    'return to their baseline after a mix of attempts ($recipe, seed $seed)',
    async ({ recipe, seed }) => {
      const watches = await server.figure('watch_count');
      await using fixture = new ZookeeperFixture(server);
      const clients = [await fixture.client({ recipe }), await fixture.client({ recipe })];
      const outcomes = await runAttemptMix(fixture, {
        seed,
        backends: clients.map(({ backend }) => backend),
        ttlsMs: [4_000, 20_000, 59_900, 60_001, LONG_TTL_MS, 86_400_000],
        cut: () => clients.forEach(({ proxy }) => proxy.cut()),
      });
      expect(outcomes).toEqual(['abandoned', 'busy', 'granted']);
      await untilRemoved('mix:');
      expect(await server.figure('watch_count')).toBe(watches);
    },
  );

  it('are removed after a connection dropped with several claims in flight', async () => {
    await using fixture = new ZookeeperFixture(server);
    const [{ backend, proxy }, other] = [await fixture.client(), await fixture.client()];
    proxy.loseReply(([name]) => name === 'container');
    await Promise.allSettled(['lost:a', 'lost:b'].map((key) => backend.claim(fixture.claim({ key }))));
    const terms = { key: 'drop:k', mode: 'shared' } as const;
    const first = granted(await backend.claim(fixture.claim(terms)));
    const last = granted(await other.backend.claim(fixture.claim(terms)));
    await backend.release(first);
    await backend.inspect(terms.key);
    await other.backend.release(last);
    await untilRemoved('drop:');
  });

  it('are removed after a release with minHold whose response was lost', async () => {
    await using fixture = new ZookeeperFixture(server);
    const { backend, proxy } = await fixture.client();
    const grant = granted(await backend.claim(fixture.claim({ key: 'linger:k' })));
    proxy.loseReply(isRelease);
    await expect(backend.release(grant, 50)).rejects.toMatchObject({ certainty: 'unknown' });
    expect(await backend.release(grant, 50)).toBe('released');
    await untilRemoved('linger:');
  });

  it('are removed at the TTL when a resent claim is granted after the first was busy', async () => {
    await using fixture = new ZookeeperFixture(server);
    const [holder, { backend, proxy }] = [await fixture.client(), await fixture.client()];
    const grant = granted(await holder.backend.claim(fixture.claim({ key: 'resent:k' })));
    const claim = fixture.claim({ key: 'resent:k', ttlMs: 1_500 });
    const pause = proxy.holdReply(isRelease);
    const results = Promise.all([backend.claim(claim), backend.claim(claim)]);
    await pause.arrived;
    await holder.backend.release(grant);
    pause.release();
    expect((await results).map(isGrant)).toEqual([false, true]);
    await untilRemoved('resent:');
  });

  it('are swept if they are empty key nodes that the server would keep', async () => {
    await using fixture = new ZookeeperFixture(server);
    await using visitor = await ZookeeperAdmin.connect(server.port);
    await visitor.call(create('/swept', 'persistent', OPEN_ACL));
    for (const kind of ['persistent', 'container'] as const)
      await visitor.call(create(`/swept/app:${kind}`, kind, OPEN_ACL));
    const servers = { aheadMs: 0, hasContainers: true };
    await new LockAdmin(new LockTree(visitor.session, fixture.clock, '/swept', OPEN_ACL, servers)).sweep(10);
    expect(await visitor.paths('/swept')).toEqual([]);
  });

  it('are swept in a range that wraps around, so that the first keys are reached as often as the others', async () => {
    await using fixture = new ZookeeperFixture(server);
    await using visitor = await ZookeeperAdmin.connect(server.port);
    for (const path of ['', '/app:a', '/app:b', '/app:c'])
      await visitor.call(create(`/ring${path}`, 'persistent', OPEN_ACL));
    const [, middle] = await visitor.call(getChildren('/ring'));
    const tree = new LockTree(visitor.session, fixture.clock, '/ring', OPEN_ACL, {
      aheadMs: 0,
      hasContainers: true,
    });
    const random = jest.spyOn(Math, 'random').mockReturnValue(0.99);
    await new LockAdmin(tree).sweep(2).finally(() => random.mockRestore());
    expect(await visitor.call(getChildren('/ring'))).toEqual([middle]);
  });

  it('include few sessions, however many TTLs are used', async () => {
    await using fixture = new ZookeeperFixture(server);
    const { backend, proxy } = await fixture.client();
    const claims = Array.from({ length: 60 }, (_, n) =>
      fixture.claim({ key: `ttl:${n}`, ttlMs: 10_000 + 50 * n }),
    );
    await Promise.all(claims.map(async (claim) => backend.release(granted(await backend.claim(claim)))));
    expect(ticketsOn(proxy).length).toBeLessThan(15);
  });

  it('fit into the transaction that closes their session', async () => {
    await using fixture = new ZookeeperFixture(server);
    await using visitor = await ZookeeperAdmin.connect(server.port);
    // long paths reach the limit with few locks
    const root = `/${'r'.repeat(5_000)}`;
    const { backend } = await fixture.start(zookeeper(server.url + root));
    const claims = Array.from({ length: 250 }, (_, n) => fixture.claim({ key: `many:${n}` }));
    const grants = await Promise.all(claims.map(async (claim) => granted(await backend.claim(claim))));
    const bytes = new Map<bigint, number>();
    const count = async (path: string): Promise<void> => {
      const { ephemeralOwner } = (await visitor.call(getData(path))).stat;
      if (ephemeralOwner !== 0n)
        bytes.set(ephemeralOwner, (bytes.get(ephemeralOwner) ?? 0) + path.length + 4);
    };
    await Promise.all((await visitor.paths(root)).map(count));
    const renewals = await backend.renew(grants).catch(String);
    await Promise.all(grants.map((grant) => backend.release(grant)));
    expect(Math.max(...bytes.values())).toBeLessThan(1_000_000);
    expect(bytes.size).toBeLessThan(5);
    expect(renewals).toEqual(grants.map(() => 'renewed'));
  });
});

describe('a renewal', () => {
  it('confirms the other leases if the server refuses the node of one', async () => {
    await using fixture = new ZookeeperFixture(server);
    await using admin = await ZookeeperAdmin.connect(server.port);
    const { backend } = await fixture.client();
    const claims = ['a', 'b', 'c'].map((name) => fixture.claim({ key: `${fixture.key}:${name}` }));
    const grants = await Promise.all(claims.map(async (claim) => granted(await backend.claim(claim))));
    const [node] = await fixture.nodes(claims[1]!.key);
    await admin.call(setAcl(node!, OPEN_ACL, 0));

    expect(await backend.renew(grants)).toEqual(['renewed', 'unknown', 'renewed']);
  });

  it('confirms the other leases if no session can be opened for one', async () => {
    await using fixture = new ZookeeperFixture(server);
    const { backend } = await fixture.client();
    const kept = granted(await backend.claim(fixture.claim()));
    const moving = { ...kept, claim: fixture.claim({ key: `${fixture.key}:other` }) };
    const opening = jest
      .spyOn(SessionPool.prototype, 'sessionFor')
      .mockRejectedValue(new Error('too many connections'));

    const outcomes = await backend.renew([moving, kept]).finally(() => opening.mockRestore());

    expect(outcomes).toEqual(['unknown', 'renewed']);
  });
});

describe('a running client', () => {
  async function advanceZxid(fixture: ZookeeperFixture, backend: LockBackend, locks: number): Promise<void> {
    const claims = Array.from({ length: locks }, (_, n) => fixture.claim({ key: `busy:${n}` }));
    await Promise.all(claims.map(async (claim) => backend.release(granted(await backend.claim(claim)))));
  }

  it('removes the released locks that a restore brings back, whether or not the server is behind it', async () => {
    await using fixture = new ZookeeperFixture(server);
    const [early, late] = [await fixture.client(), await fixture.client()];
    const acquire = async (backend: LockBackend, key: string) =>
      granted(await backend.claim(fixture.claim({ key, ttlMs: 30_000 })));
    const kept = await acquire(early.backend, 'restored:kept');
    const first = await acquire(early.backend, 'ghost:early');
    const second = await acquire(late.backend, 'ghost:late');
    const restore = await data.backUp();
    await Promise.all([early.backend.release(first), late.backend.release(second)]);
    await late.proxy.refuse();
    await advanceZxid(fixture, early.backend, 300);
    const lost = await acquire(early.backend, 'restored:lost');
    await restore();

    await until(() => early.doubts.length > 0, 'revalidation', LIMIT_MS);
    expect(await early.backend.renew([kept, lost])).toEqual(['renewed', 'gone']);
    expect(early.reports.join()).toContain('wiped or restored');
    await advanceZxid(fixture, early.backend, 100);
    await late.proxy.accept();
    await untilRemoved('ghost:');
    expect(await early.backend.release(kept)).toBe('released');
  });

  it('notifies holders and locks again after a wipe, also with a new tickTime', async () => {
    await using fixture = new ZookeeperFixture(server);
    const wire = await fixture.proxy();
    const locks = new Locks(zookeeper(`127.0.0.1:${wire.port}`), { prefix: 'wiped', ttl: '50s' });
    await using _ = { [Symbol.asyncDispose]: () => locks.stop() };
    const leases = [
      await locks.acquire('renewed'),
      await locks.acquire('fixed', { renew: false }),
      await locks.acquire('long', { ttl: LONG_TTL_MS }),
    ];
    await appendFile(data.configFile, 'tickTime=5000\n');
    await data.wipe();

    await until(() => leases.every(({ signal }) => signal.aborted), 'the losses', LIMIT_MS);
    for (const { signal } of leases) expect(signal.reason).toMatchObject({ reason: 'gone' });
    const sessions = ticketsOn(wire).length;
    for (let n = 0; n < 10; n++) await locks.using('renewed', { ttl: '3s' }, () => undefined);
    expect(ticketsOn(wire).length - sessions).toBeLessThan(5);
  });
});
