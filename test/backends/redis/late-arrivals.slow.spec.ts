import { afterAll, afterEach, beforeAll, describe, expect, it } from '@jest/globals';
import { redis } from '../../../lib/backends/redis/index.js';
import { Locks } from '../../../lib/core/locks.js';
import { failureOf, granted, RedisFixture, until } from '../../support/backends/redis-fixture.js';
import { DelayingProxy } from '../../support/network/delaying-proxy.js';

const NAME = '{trial:key}';

describe('a claim that reaches a Redis server long after it was sent', () => {
  let fixture: RedisFixture;
  let link: DelayingProxy;
  beforeAll(async () => {
    fixture = await RedisFixture.open();
    link = await DelayingProxy.to(fixture.server.port);
  });
  afterEach(() => fixture.clear());
  afterAll(async () => {
    await link[Symbol.asyncDispose]();
    await fixture.close();
  });

  const claimVariants = [
    {},
    { queue: true },
    { mode: 'shared' },
    { mode: 'permits', of: 3, queue: true },
  ] as const;

  it.each(claimVariants)('over a broken connection is refused once abandoned (%j)', async (claimOptions) => {
    const { backend } = await fixture.connect(redis(`redis://127.0.0.1:${link.port}`));
    const claim = fixture.claim(claimOptions);
    link.hold();
    const lost = failureOf(backend.claim(claim));
    await until(() => link.isHolding, 'the claim on its way');
    link.hangUp();
    const deliver = link.open();
    expect(await lost).toMatchObject({ certainty: 'unknown' });
    await until(async () => {
      return backend.abandon(claim).then(
        () => true,
        () => false,
      );
    }, 'the abandonment, over the next connection');
    await fixture.admin.config('RESETSTAT');
    deliver();
    await until(async () => (await fixture.scriptCalls()) > 0, 'the arrival of the claim');
    expect(await fixture.names()).toEqual([]);
    await granted(backend, fixture.claim());
  });

  it('is never resent by an owned client, regardless of URL options', async () => {
    const late = 'autoResendUnfulfilledCommands=true&maxRetriesPerRequest=20&enableOfflineQueue=true';
    const { backend } = await fixture.connect(redis(`redis://127.0.0.1:${link.port}?${late}`));
    link.hold();
    const lost = failureOf(backend.claim(fixture.claim()));
    await until(() => link.isHolding, 'the claim on its way');
    link.hangUp();
    link.open();
    expect(await lost).toMatchObject({ certainty: 'unknown' });
    expect(await fixture.names()).toEqual([]);
  });

  it('is refused after the core timed out, leaving the key free', async () => {
    const locks = new Locks(redis(`redis://127.0.0.1:${link.port}`), {
      prefix: 'trial',
      callTimeout: '200ms',
    });
    await locks.start();
    link.hold();
    const failure: unknown = await locks.acquire('key', { wait: 0 }).catch((error: unknown) => error);
    expect(String(failure)).toContain('did not respond');
    link.hangUp();
    const deliver = link.open();
    await until(() => locks.pendingCleanups === 0, 'the clean-up');
    deliver();
    await until(async () => (await fixture.admin.keys('*:gone:*')).length === 1, 'the mark');
    expect(await fixture.admin.exists(NAME)).toBe(0);
    const lease = await locks.acquire('key', { wait: 0 });
    await lease.release();
    await locks.stop();
  });

  it('leaves a small tombstone for one minute', async () => {
    const { backend } = await fixture.connect();
    const claims = Array.from({ length: 100 }, () => fixture.claim());
    await Promise.all(claims.map((claim) => backend.abandon(claim)));
    const marks = await fixture.admin.keys('*:gone:*');
    expect(marks).toHaveLength(100);
    for (const mark of marks) {
      const pttl = await fixture.admin.pttl(mark);
      expect(pttl > 0 && pttl <= 60_000).toBe(true);
      expect(await fixture.admin.memory('USAGE', mark)).toBeLessThan(200);
    }
  });

  it('renews nothing that was released meanwhile, and releases nothing of the next owner', async () => {
    const { backend } = await fixture.connect(redis(`redis://127.0.0.1:${link.port}`));
    const { backend: other } = await fixture.connect();
    const grant = await granted(backend, fixture.claim());
    link.hold();
    const late = [failureOf(backend.renew([grant])), failureOf(backend.release(grant))];
    await until(() => link.isHolding, 'both on their way');
    link.hangUp();
    const deliver = link.open();
    await Promise.all(late);
    expect(await other.release(grant)).toBe('released');
    const next = await granted(other, fixture.claim({ ttlMs: 5_000 }));
    await fixture.admin.config('RESETSTAT');
    deliver();
    await until(async () => (await fixture.scriptCalls()) >= 2, 'the arrival of both');
    const [holder] = (await other.inspect('trial:key'))?.holders ?? [];
    expect(holder).toMatchObject({ owner: next.claim.owner, fence: next.fence });
    expect(holder?.expiresInMs).toBeLessThanOrEqual(5_000);
  });
});
