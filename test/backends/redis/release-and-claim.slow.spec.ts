import { afterAll, afterEach, beforeAll, describe, expect, it } from '@jest/globals';
import { Redis } from 'ioredis';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Claim, Grant, LockBackend, PendingClaim } from '../../../lib/spi/lock-backend.js';
import { redis } from '../../../lib/backends/redis/index.js';
import {
  busy,
  failureOf,
  granted,
  listenTo,
  RedisFixture,
  untilWoken,
} from '../../support/backends/redis-fixture.js';

describe('a release directly followed by a claim of the same key', () => {
  let fixture: RedisFixture;
  beforeAll(async () => {
    fixture = await RedisFixture.open();
  });
  afterEach(() => fixture.clear());
  afterAll(() => fixture.close());

  interface Outcome {
    readonly released: Promise<'released' | 'gone'>;
    readonly next: Promise<Grant | PendingClaim>;
  }

  /** Issues both in one tick, like the core. */
  function releaseAndClaim(backend: LockBackend, grant: Grant, claim: Claim): Outcome {
    return { released: backend.release(grant, 0, true), next: backend.claim(claim) };
  }

  // A user-supplied client always gets clock-based tokens, an owned one only after a pause.
  it.each(['an owned client', 'a user-supplied client'])(
    'takes one script call and yields a new lease with a higher token (%s)',
    async (whose) => {
      const client = new Redis({ port: fixture.server.port });
      const { backend } = await fixture.connect(whose === 'an owned client' ? undefined : redis(client));
      const first = await granted(backend, fixture.claim());
      await fixture.admin.config('RESETSTAT');
      const claim = fixture.claim({ ttlMs: 5000 });
      const { released, next } = releaseAndClaim(backend, first, claim);
      expect(await released).toBe('released');
      const second = (await next) as Grant;
      expect(second).toMatchObject({ claim, fence: expect.any(BigInt), sentAtMs: expect.any(Number) });
      expect(second.fence > first.fence).toBe(true);
      expect(await fixture.scriptCalls()).toBe(1);
      const snapshot = await backend.inspect('trial:key');
      expect(snapshot?.holders).toMatchObject([{ owner: claim.owner, fence: second.fence }]);
      expect(snapshot?.holders[0]?.expiresInMs).toBeLessThanOrEqual(5000);
      expect(await backend.release(first)).toBe('gone');
      expect(await backend.release(second)).toBe('released');
      client.disconnect();
    },
  );

  it.each([
    ['is the beginning of', 'ann-1', 'ann-12'],
    ['is the end of', 'ann-1', 'joann-1'],
    ['is a pattern for', 'a.n', 'ann'],
    ['is stored behind', '20000', 'ann-1'],
  ])("does not release for an owner name that %s the holder's", async (_, owner, holder) => {
    const { backend } = await fixture.connect();
    const held = await granted(backend, fixture.claim({ owner: holder, ttlMs: 20_000 }));
    const stale = { ...held, claim: { ...held.claim, owner } };
    const { released, next } = releaseAndClaim(backend, stale, fixture.claim());
    expect(await released).toBe('gone');
    expect(await next).toMatchObject({ busy: { holder } });
    expect(await backend.release(stale)).toBe('gone');
    expect(await backend.release(held)).toBe('released');
  });

  it('respects the lockDelay of an expired lease', async () => {
    const { backend } = await fixture.connect(redis(fixture.server.url, { lockDelay: '5s' }));
    const first = await granted(backend, fixture.claim({ ttlMs: 100 }));
    const place = await busy(backend, fixture.claim({ queue: true }));
    await sleep(150);
    const released = backend.release(first, 0, true);
    expect(await place.retry()).toMatchObject({ busy: { expiresInMs: expect.any(Number) } });
    expect(await released).toBe('gone');
  });

  it('respects a remote waiter whose entry was temporarily evicted', async () => {
    const [here, elsewhere] = [await fixture.connect(), await fixture.connect()];
    const first = await granted(here.backend, fixture.claim());
    const waiter = await busy(elsewhere.backend, fixture.claim({ queue: true }));
    await fixture.admin.del('{trial:key}:beat');
    const second = (await releaseAndClaim(here.backend, first, fixture.claim()).next) as Grant;
    expect(second.fence).toBeGreaterThan(first.fence);
    await waiter.retry();
    expect(await releaseAndClaim(here.backend, second, fixture.claim()).next).toHaveProperty('busy');
  });

  it('makes waiters retry if the queue was evicted', async () => {
    const { backend } = await fixture.connect();
    await granted(backend, fixture.claim());
    const claim = fixture.claim({ queue: true });
    await busy(backend, claim);
    expect(await backend.heartbeatWaiters?.([claim])).toEqual([false]);
    await fixture.admin.del('{trial:key}:line');
    expect(await backend.heartbeatWaiters?.([claim])).toEqual([true]);
  });

  it('resumes the new holder before the previous one', async () => {
    const { backend } = await fixture.connect();
    const { released, next } = releaseAndClaim(
      backend,
      await granted(backend, fixture.claim()),
      fixture.claim(),
    );
    const order: string[] = [];
    const comesBack = released.then((outcome) => order.push(outcome));
    // The number of microtasks until the result reaches the core's caller.
    const goesOn = next
      .then(later)
      .then(later)
      .then(() => order.push('granted'));
    await Promise.all([comesBack, goesOn]);
    expect(order).toEqual(['granted', 'released']);
  });

  it('does not overtake a remote waiter', async () => {
    const [here, elsewhere] = [await fixture.connect(), await fixture.connect()];
    const first = await granted(here.backend, fixture.claim());
    const claim = fixture.claim({ queue: true });
    const waiter = await busy(elsewhere.backend, claim);
    const listener = listenTo(waiter);
    const { released, next } = releaseAndClaim(here.backend, first, fixture.claim({ queue: true }));
    expect(await released).toBe('released');
    expect(await next).toMatchObject({ busy: { holder: claim.owner } });
    expect(await untilWoken(listener)).toBe(1);
    expect(await waiter.retry()).toMatchObject({ fence: expect.any(BigInt) });
  });

  it('does not overtake the remote waiter behind a claimant that was the queue head', async () => {
    const [{ backend }, elsewhere] = [await fixture.connect(), await fixture.connect()];
    const first = await granted(backend, fixture.claim());
    const place = await busy(backend, fixture.claim({ queue: true }));
    await busy(elsewhere.backend, fixture.claim({ queue: true }));
    const [, second] = await Promise.all([backend.release(first, 0, true), place.retry()]);
    const { released, next } = releaseAndClaim(backend, second as Grant, fixture.claim({ queue: true }));
    expect(await released).toBe('released');
    expect(await next).toHaveProperty('busy');
  });

  it('dequeues the claimant if it is the queue head', async () => {
    const { backend } = await fixture.connect();
    const first = await granted(backend, fixture.claim());
    const place = await busy(backend, fixture.claim({ queue: true }));
    expect(await fixture.names()).toEqual(['{trial:key}', '{trial:key}:beat', '{trial:key}:line']);
    const released = backend.release(first, 0, true);
    expect(await place.retry()).toMatchObject({ fence: expect.any(BigInt) });
    expect(await released).toBe('released');
    expect(await fixture.names()).toEqual(['{trial:key}']);
  });

  it('decides the claim independently of a late release', async () => {
    const { backend } = await fixture.connect();
    const first = await granted(backend, fixture.claim());
    await backend.evict('trial:key');
    const freed = releaseAndClaim(backend, first, fixture.claim());
    expect(await freed.released).toBe('gone');
    const second = (await freed.next) as Grant;
    expect(second.fence > first.fence).toBe(true);

    const taken = releaseAndClaim(backend, first, fixture.claim());
    expect(await taken.released).toBe('gone');
    expect(await taken.next).toMatchObject({ busy: { holder: second.claim.owner } });
  });

  it('confirms the release even if the backend stops before the claim is retried', async () => {
    const [here, elsewhere] = [await fixture.connect(), await fixture.connect()];
    const first = await granted(here.backend, fixture.claim());
    await busy(elsewhere.backend, fixture.claim({ queue: true }));
    const { released, next } = releaseAndClaim(here.backend, first, fixture.claim({ queue: true }));
    const refused = failureOf(next);
    const stopped = here.backend.stop();
    expect(await released).toBe('released');
    expect(await refused).toMatchObject({ certainty: 'denied' });
    await stopped;
  });

  it('releases but refuses an abandoned claimant', async () => {
    const { backend } = await fixture.connect();
    const first = await granted(backend, fixture.claim());
    const claim = fixture.claim();
    await backend.abandon(claim);
    const { released, next } = releaseAndClaim(backend, first, claim);
    const failure = failureOf(next);
    expect(await released).toBe('released');
    expect(await failure).toMatchObject({ certainty: 'denied' });
    expect(await fixture.names()).toEqual([]);
  });

  it('releases but refuses the claim when the server is out of memory', async () => {
    const { backend } = await fixture.connect();
    const first = await granted(backend, fixture.claim());
    await fixture.admin.config('SET', 'maxmemory', '1');
    try {
      const { released, next } = releaseAndClaim(backend, first, fixture.claim());
      const failure = failureOf(next);
      expect(await released).toBe('released');
      expect(await failure).toMatchObject({ certainty: 'denied', message: expect.stringContaining('OOM') });
    } finally {
      await fixture.admin.config('SET', 'maxmemory', '0');
    }
    expect(await fixture.names()).toEqual([]);
  });

  it('is not merged across keys or modes', async () => {
    const { backend } = await fixture.connect();
    const first = await granted(backend, fixture.claim());
    const others = {
      released: backend.release(first, 0, true),
      next: backend.claim(fixture.claim({ key: 'trial:b' })),
    };
    const shared = backend.claim(fixture.claim({ mode: 'shared' }));
    expect(await others.released).toBe('released');
    expect(await others.next).toMatchObject({ claim: { key: 'trial:b' } });
    expect(await shared).toMatchObject({ claim: { mode: 'shared' } });
    expect(await fixture.names()).toEqual(['{trial:b}', '{trial:key}:group', '{trial:key}:held']);
  });

  it('still releases if no claim follows', async () => {
    const { backend } = await fixture.connect();
    const first = await granted(backend, fixture.claim());
    expect(await backend.release(first, 0, true)).toBe('released');
    const late = await granted(backend, fixture.claim());
    expect(late.fence > first.fence).toBe(true);
  });
});

/** Delays by one microtask. */
function later<T>(value: T): Promise<T> {
  return Promise.resolve(value);
}
