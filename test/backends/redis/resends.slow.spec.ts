import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, it } from '@jest/globals';
import { Cluster, Redis } from 'ioredis';
import { redis } from '../../../lib/backends/redis/index.js';
import {
  batchKeyScript,
  claimScript,
  evictScript,
  releaseAndClaimScript,
  releaseScript,
} from '../../../lib/backends/redis/scripts/redis-script.js';
import { resendTracker } from '../../../lib/backends/redis/client/resends.js';
import { Locks } from '../../../lib/core/locks.js';
import { ManualClock } from '../../../lib/testing/manual-clock.js';
import type { KeyBatching } from '../../../lib/spi/contended-batch.js';
import { failureOf, granted, RedisFixture, until } from '../../support/backends/redis-fixture.js';
import { FaultProxy, type CommandFilter } from '../../support/network/fault-proxy.js';

const runs =
  ({ sha }: { readonly sha: string }): CommandFilter =>
  ([name, hash]) =>
    name === 'evalsha' && hash === sha;

describe('a user-supplied client that resends in-flight commands', () => {
  let fixture: RedisFixture;
  let wire: FaultProxy;
  let client: Redis;
  let locks: Locks | undefined;
  beforeAll(async () => {
    fixture = await RedisFixture.open();
  });
  beforeEach(async () => {
    wire = await FaultProxy.to(fixture.server.port);
    client = new Redis({ port: wire.port, retryStrategy: () => 200 });
    client.on('error', () => undefined);
  });
  afterEach(async () => {
    await locks?.stop();
    locks = undefined;
    await fixture.clear();
    client.disconnect();
    await wire.stop();
  });
  afterAll(() => fixture.close());

  async function service(): Promise<Locks> {
    locks = new Locks(redis(client), { prefix: 'trial' });
    await locks.start();
    return locks;
  }

  it('does not report a loss after a duplicated release', async () => {
    const self = await service();
    const lease = await self.acquire('key');
    const lost = wire.loseReply(runs(releaseScript));
    const released = lease.release();
    await lost.arrived;
    expect(await released).toBe(true);
  });

  it('does not report a loss if the resent release gets NOSCRIPT', async () => {
    const self = await service();
    const lease = await self.acquire('key');
    const lost = wire.loseReply(runs(releaseScript));
    const released = lease.release();
    await lost.arrived;
    await fixture.admin.script('FLUSH');
    expect(await released).toBe(true);
  });

  it('does not evict the next holder with a resent eviction', async () => {
    const self = await service();
    const { backend } = await fixture.connect();
    await granted(backend, fixture.claim());
    const lost = wire.loseReply(runs(evictScript));
    const forced = self.forceRelease('key');
    await lost.arrived;
    const next = await granted(backend, fixture.claim());
    expect(await forced).toBe(true);
    expect(await backend.release(next)).toBe('released');
  });

  it('does not report a loss after a duplicated handoff', async () => {
    const self = await service();
    const lease = await self.acquire('key');
    const next = self.acquire('key', { wait: '5s' });
    await until(async () => (await self.inspect('key'))?.waiting === 1, 'a queue entry');
    const lost = wire.loseReply(runs(releaseAndClaimScript));
    const released = lease.release();
    await lost.arrived;
    expect(await released).toBe(true);
    const second = await next;
    expect(second.fence).toBeGreaterThan(lease.fence);
    expect(await second.release()).toBe(true);
  });

  it('grants the claims of a duplicated batch, whose release is ambiguous', async () => {
    const self = await service();
    const read = () => self.tryAcquire('key', { mode: 'shared' });
    const readers = (length: number) => Promise.all(Array.from({ length }, read));
    const [leaving] = await readers(4);
    const lost = wire.loseReply((words) => runs(batchKeyScript)(words) && words[5] !== '');
    const [released, leases] = await Promise.all([leaving!.release(), readers(20), lost.arrived]);
    expect([released, leases.filter((lease) => lease?.held).length]).toEqual([true, 20]);
    expect((await self.inspect('key'))?.holders).toHaveLength(23);
  });

  it('does not skip a granted claim of a batch if its resend is refused', async () => {
    const { backend } = await fixture.connect(redis(client));
    const claim = fixture.claim({ mode: 'shared' });
    const lost = wire.loseReply(runs(batchKeyScript));
    const results = (backend as typeof backend & KeyBatching).tryKeyBatch([{ type: 'claim', claim }]);
    await lost.arrived;
    await fixture.admin.config('SET', 'min-replicas-to-write', '3');
    try {
      await expect(results.then(([result]) => result)).rejects.toMatchObject({ certainty: 'unknown' });
    } finally {
      await fixture.admin.config('SET', 'min-replicas-to-write', '0');
    }
  });

  it('does not report a granted claim as denied if its resend is refused', async () => {
    const { backend } = await fixture.connect(redis(client));
    const claim = fixture.claim();
    const lost = wire.loseReply(runs(claimScript));
    const failure = failureOf(backend.claim(claim));
    await lost.arrived;
    await fixture.admin.config('SET', 'min-replicas-to-write', '3');
    try {
      const { certainty, message } = await failure;
      expect(certainty).toBe('unknown');
      expect(message).toContain(
        'did not confirm the request (acquire trial:key), so its outcome is unknown: too few of its replicas are reachable (',
      );
    } finally {
      await fixture.admin.config('SET', 'min-replicas-to-write', '0');
    }
    expect((await backend.inspect('trial:key'))?.holders).toMatchObject([{ owner: claim.owner }]);
  });

  it('reports a refusal of the first attempt as denied', async () => {
    const { backend } = await fixture.connect(redis(client));
    await fixture.admin.config('SET', 'min-replicas-to-write', '3');
    try {
      expect(await failureOf(backend.claim(fixture.claim()))).toMatchObject({ certainty: 'denied' });
    } finally {
      await fixture.admin.config('SET', 'min-replicas-to-write', '0');
    }
  });

  it("does not trust a reply from inside the application's transaction", async () => {
    const { backend } = await fixture.connect(redis(client));
    const grant = await granted(backend, fixture.claim());
    await client.multi({ pipeline: false });
    expect(await backend.renew([grant])).not.toContain('gone');
    expect(await failureOf(backend.release(grant))).toMatchObject({ certainty: 'unknown' });
    await client.discard();
    expect(await backend.release(grant)).toBe('released');
  });

  it('queues no command while its connection is closing', async () => {
    const { backend } = await fixture.connect(redis(client));
    wire.pause();
    client.disconnect(true);
    expect(client.status).toBe('ready');
    const claim = fixture.claim();
    const { certainty, message } = await failureOf(backend.claim(claim));
    expect(certainty).toBe('denied');
    expect(message).toContain('there is no connection (closing)');
    wire.resume();
    wire.cut();
    const isBack = (): Promise<boolean> =>
      granted(backend, fixture.claim({ key: 'trial:other' })).then(
        () => true,
        () => false,
      );
    await until(isBack, 'the next connection');
    expect(await fixture.admin.exists('{trial:key}')).toBe(0);
  });
});

describe('resend detection', () => {
  const clock = new ManualClock();
  const cluster = (options: object): Cluster => new Cluster([{ port: 1 }], { lazyConnect: true, ...options });

  it("uses a cluster client's retry delay", async () => {
    const repeated = resendTracker(cluster({ retryDelayOnFailover: 100 }), clock)();
    expect(repeated()).toBe(false);
    await clock.advance(99);
    expect(repeated()).toBe(true);
  });

  it('is negative if resending is disabled', async () => {
    const waiter = resendTracker(cluster({ retryDelayOnFailover: 0 }), clock)();
    await clock.advance(60_000);
    expect(waiter()).toBe(false);
    const careful = new Redis({ lazyConnect: true, autoResendUnfulfilledCommands: false });
    expect(resendTracker(careful, clock)()()).toBe(false);
  });
});
