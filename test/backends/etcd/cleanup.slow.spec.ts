import { afterAll, afterEach, beforeAll, describe, expect, it, jest } from '@jest/globals';
import * as fc from 'fast-check';
import { isGrant, type Claim, type Grant } from '../../../lib/spi/lock-backend.js';
import { EtcdServer } from '../../support/servers/etcd-server.js';
import { EtcdFixture } from '../../support/backends/etcd-fixture.js';
import { busy, failureOf, granted } from '../../support/backends/redis-fixture.js';
import { Gate } from '../../support/gate.js';
import { until } from '../../support/until.js';
import { variants } from '../../support/variants.js';
import { failWith, intercept, pauseAfter, stopClock } from './interception.js';

let server: EtcdServer;
beforeAll(async () => {
  server = await EtcdServer.start();
});
afterEach(() => void jest.restoreAllMocks());
afterAll(() => server.stop());

const HOUR_MS = 3_600_000;
const TIMED_OUT = 'etcdserver: request timed out';

const withTtl = (grant: Grant, ttlMs: number): Grant => ({ ...grant, claim: { ...grant.claim, ttlMs } });
const eventually = (reached: () => Promise<boolean>, what: string): Promise<void> =>
  until(reached, what, 15_000, 100);

async function countObjects(of: EtcdServer): Promise<{ keys: number; leases: number; watches: number }> {
  const metrics = await (await fetch(`${of.url}/metrics`)).text();
  return {
    keys: (await of.keys('interlock/')).length,
    leases: Number(/found (\d+)/.exec(await of.ctl('lease', 'list'))?.[1]),
    watches: Number(/^etcd_debugging_mvcc_watcher_total (\d+)/m.exec(metrics)?.[1]),
  };
}

it.each(variants([1, 2, 3, 4, 5]))(
  'keys, leases and watches return to their baseline (seed %i)',
  async (seed) => {
    await using own = await EtcdServer.start();
    await using fixture = new EtcdFixture(own);
    const backends = [(await fixture.client()).backend, (await fixture.client()).backend];
    const sharedTtls = [5_000, 30_000, 60_000];
    for (const backend of backends)
      for (const ttlMs of sharedTtls) await backend.release(await granted(backend, fixture.claim({ ttlMs })));
    const ttl = fc.constantFrom(...sharedTtls, 60_001, HOUR_MS, 24 * HOUR_MS);
    const attempt = fc.record({
      by: fc.nat(1),
      key: fc.nat(2).map((nth) => `${fixture.key}:${nth}`),
      mode: fc.constantFrom('exclusive', 'shared', 'permits'),
      ttlMs: ttl,
      nextTtlMs: ttl,
      queue: fc.boolean(),
      end: fc.constantFrom(
        'release',
        'minHold',
        'extend',
        'adopt',
        'releaseElsewhere',
        'evict',
        'abandon',
        'abort',
      ),
    });
    const pending: (() => Promise<unknown>)[] = [];
    const attempts = await fc.sample(fc.noBias(attempt), { seed, numRuns: 150 });
    for (const { by, end, nextTtlMs, ...given } of attempts) {
      const [backend, other] = [backends[by]!, backends[1 - by]!];
      const claim: Claim = fixture.claim({ ...given, ...(given.mode === 'permits' && { of: 2 }) });
      const response = backend.claim(claim);
      if (end === 'abort') {
        await Promise.allSettled([response, Promise.resolve().then(() => backend.abandon(claim))]);
        continue;
      }
      const grant = await response;
      pending.push(async () => {
        if (!isGrant(grant)) return claim.queue && backend.abandon(claim);
        if (end === 'abandon') return backend.abandon(claim);
        // An eviction also removes co-holders. Their process finds out at its next renewal.
        if ((await backend.renew([grant]))[0] === 'gone') return undefined;
        const last = end === 'adopt' || end === 'releaseElsewhere' ? other : backend;
        if (end === 'extend' || end === 'adopt') await last.renew([withTtl(grant, nextTtlMs)]);
        if (end === 'evict') await other.evict(claim.key).then(() => backend.renew([grant]));
        return last.release(grant, end === 'minHold' ? 5 : 0);
      });
      if (pending.length > 2) await pending.shift()!();
    }
    for (const finish of pending) await finish();
    // Each process keeps its epoch key and, for a minute, one lease per shared TTL.
    const baseline = { keys: backends.length, leases: backends.length * sharedTtls.length, watches: 0 };
    const isReached = async (): Promise<boolean> =>
      JSON.stringify(await countObjects(own)) === JSON.stringify(baseline);
    // On a timeout, the assertion shows the counts.
    await eventually(isReached, 'the baseline').catch(() => undefined);
    expect(await countObjects(own)).toEqual(baseline);
  },
);

it('a claim that is abandoned in flight does not make the other claims of its process start again', async () => {
  await using fixture = new EtcdFixture(server);
  const { backend } = await fixture.client();
  const epoch = (): Promise<string> =>
    server
      .ctl('get', '--prefix', 'interlock/processes/', '-w', 'json')
      .then((json) => json.split('"kvs"')[1]!);
  await backend.release(await granted(backend, fixture.claim()));
  const before = await epoch();
  const claim = fixture.claim();
  let abandoned!: Promise<void>;
  pauseAfter('KV/Txn', async () => void (abandoned = backend.abandon(claim)));

  await failureOf(backend.claim(claim));
  await abandoned;

  expect([await fixture.entries(), await epoch()]).toEqual([[], before]);
});

describe('after an unknown outcome', () => {
  it('a delayed claim has no effect once its retry found the lock busy', async () => {
    await using fixture = new EtcdFixture(server);
    const { backend } = await fixture.client();
    const grant = await granted(backend, fixture.claim());
    let deliver!: () => Promise<object>;
    intercept('KV/Txn', (send) => {
      deliver = send;
      return failWith(TIMED_OUT);
    });
    const claim = fixture.claim();
    await failureOf(backend.claim(claim));
    await busy(backend, claim);
    await backend.release(grant);
    await deliver();
    expect(await fixture.entries()).toEqual([]);
  });

  it('a delayed claim has no effect once it is abandoned, even if the first attempt at that failed', async () => {
    await using fixture = new EtcdFixture(server);
    const { backend } = await fixture.client();
    await backend.release(await granted(backend, fixture.claim()));
    let deliver: (() => Promise<object>) | undefined;
    // The claim is delayed, and the next request is lost.
    intercept(
      'KV/Txn',
      (send) => {
        deliver ??= send;
        return failWith(TIMED_OUT);
      },
      2,
    );
    const claim = fixture.claim();
    await failureOf(backend.claim(claim));
    // The core repeats an abandonment only if it has failed.
    await backend.abandon(claim).catch(() => backend.abandon(claim));
    await deliver!();
    expect(await fixture.entries()).toEqual([]);
  });

  it('no further claim is sent until a delayed one has been invalidated', async () => {
    await using fixture = new EtcdFixture(server);
    const { backend } = await fixture.client();
    await backend.release(await granted(backend, fixture.claim()));
    intercept('KV/Txn', () => failWith(TIMED_OUT), Infinity);
    const [first, second] = [fixture.claim(), fixture.claim()];
    await failureOf(backend.claim(first));
    await failureOf(backend.abandon(first));
    await failureOf(backend.claim(second));
    // It needs no transaction, so nothing of it remains to be retried during the outage.
    await backend.abandon(second);
    jest.restoreAllMocks();
    await granted(backend, fixture.claim());
    expect(await fixture.entries()).toHaveLength(1);
  });

  it('a claim does not wait for an invalidation that is lost', async () => {
    await using fixture = new EtcdFixture(server);
    const { backend } = await fixture.client();
    await backend.release(await granted(backend, fixture.claim()));
    intercept('KV/Txn', () => failWith(TIMED_OUT), 2);
    const first = fixture.claim();
    await failureOf(backend.claim(first));
    await failureOf(backend.abandon(first));
    const [sent, timeout] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
    intercept('KV/Txn', () => {
      sent.resolve();
      return timeout.promise.then(() => failWith(TIMED_OUT));
    });
    const lost = failureOf(backend.claim(fixture.claim()));
    await sent.promise;
    await granted(backend, fixture.claim());
    timeout.resolve();
    await lost;
    expect(await fixture.entries()).toHaveLength(1);
  });

  describe('a delayed claim does not revive the lock that its retry acquired', () => {
    async function acquireWithRetry(fixture: EtcdFixture) {
      const { backend } = await fixture.client();
      await backend.release(await granted(backend, fixture.claim()));
      let deliver!: () => Promise<object>;
      intercept('KV/Txn', (send) => {
        deliver = send;
        return failWith(TIMED_OUT);
      });
      const claim = fixture.claim();
      await failureOf(backend.claim(claim));
      return { backend, grant: await granted(backend, claim), deliver };
    }

    it('after its minHold', async () => {
      await using fixture = new EtcdFixture(server);
      const { backend, grant, deliver } = await acquireWithRetry(fixture);
      await backend.release(grant, HOUR_MS);
      await backend.abandon(grant.claim);
      expect((await backend.inspect(fixture.key))?.holders).toMatchObject([{ state: 'lingering' }]);
      await backend.evict(fixture.key);
      await deliver();
      expect(await fixture.entries()).toEqual([]);
    });

    it('after a forced release', async () => {
      await using fixture = new EtcdFixture(server);
      const { backend, grant, deliver } = await acquireWithRetry(fixture);
      await backend.evict(fixture.key);
      expect(await backend.renew([grant])).toEqual(['gone']);
      await backend.abandon(grant.claim);
      await deliver();
      expect(await fixture.entries()).toEqual([]);
    });
  });

  it('a claim that is still in flight at the release does not end its minHold', async () => {
    await using fixture = new EtcdFixture(server);
    const { backend } = await fixture.client();
    await backend.release(await granted(backend, fixture.claim()));
    const [sent, delivered] = [new Gate(), new Gate()];
    intercept('KV/Txn', async (send) => {
      sent.open();
      await delivered.opened;
      return send();
    });
    const claim = fixture.claim();
    const first = failureOf(backend.claim(claim));
    await sent.opened;
    await backend.release(await granted(backend, claim), HOUR_MS);
    delivered.open();
    await first;
    await backend.abandon(claim);
    expect((await backend.inspect(fixture.key))?.holders).toMatchObject([{ state: 'lingering' }]);
  });

  it('a lock whose extension was applied is renewed with its former TTL', async () => {
    await using fixture = new EtcdFixture(server);
    const { backend } = await fixture.client();
    const grant = await granted(backend, fixture.claim());
    intercept('KV/Txn', (send) => send().then(() => failWith(TIMED_OUT)));
    await failureOf(backend.renew([withTtl(grant, 50_000)]));
    for (let nth = 0; nth < 2; nth++) expect(await backend.renew([grant])).toEqual(['renewed']);
    expect(await backend.release(grant)).toBe('released');
    expect(await fixture.entries()).toEqual([]);
  });

  it('an adopted lock expires', async () => {
    await using fixture = new EtcdFixture(server);
    const [one, other] = [await fixture.client(), await fixture.client()];
    const grant = await granted(one.backend, fixture.claim({ ttlMs: HOUR_MS }));
    intercept('KV/Txn', (send) => send().then(() => failWith(TIMED_OUT)));
    await failureOf(other.backend.renew([withTtl(grant, 300)]));
    await eventually(async () => (await fixture.entries()).length === 0, 'the lock expires');
  });

  it('the revocation of a lease is repeated', async () => {
    await using fixture = new EtcdFixture(server);
    const { backend } = await fixture.client();
    const grant = await granted(backend, fixture.claim({ ttlMs: HOUR_MS }));
    const [lease] = await fixture.leases();
    intercept('Lease/LeaseRevoke', () => failWith(TIMED_OUT));
    await backend.release(grant);
    await eventually(
      async () => !(await server.ctl('lease', 'list')).includes(lease!),
      'the lease is revoked',
    );
  });
});

describe('a process that pauses before it handles a response', () => {
  it('does not cut short a minHold that began meanwhile', async () => {
    await using fixture = new EtcdFixture(server);
    const [holder, paused] = [await fixture.client(), await fixture.client()];
    const grant = await granted(holder.backend, fixture.claim());
    pauseAfter('KV/Range', () => holder.backend.release(grant, 50_000));
    await paused.backend.release(grant);
    expect((await holder.backend.inspect(fixture.key))?.holders[0]?.state).toBe('lingering');
  });

  it('releases with minHold a lock that was extended meanwhile', async () => {
    await using fixture = new EtcdFixture(server);
    const { backend } = await fixture.client();
    const grant = await granted(backend, fixture.claim());
    pauseAfter('KV/Range', () => backend.renew([withTtl(grant, 40_000)]));
    expect(await backend.release(grant, 50_000)).toBe('released');
    expect((await backend.inspect(fixture.key))?.holders[0]?.state).toBe('lingering');
  });

  it('does not force-release the next holder', async () => {
    await using fixture = new EtcdFixture(server);
    const [{ backend }, paused] = [await fixture.client(), await fixture.client()];
    let grant = await granted(backend, fixture.claim());
    pauseAfter('KV/Range', async () => {
      await backend.release(grant);
      grant = await granted(backend, fixture.claim());
    });
    expect(await paused.backend.evict(fixture.key)).toBe(false);
    expect(await backend.renew([grant])).toEqual(['renewed']);
  });

  it.each([500, 501])(
    'does not report a lock that expired meanwhile as renewed (new TTL %i)',
    async (ttlMs) => {
      await using fixture = new EtcdFixture(server);
      const { backend } = await fixture.client();
      const resume = stopClock(fixture.clock);
      const grant = await granted(backend, fixture.claim({ ttlMs: 500 }));
      pauseAfter('KV/Txn', () => {
        resume();
        return eventually(async () => (await fixture.entries()).length === 0, 'the lock expires');
      });
      expect(await backend.renew([withTtl(grant, ttlMs)])).not.toEqual(['renewed']);
    },
  );
});
