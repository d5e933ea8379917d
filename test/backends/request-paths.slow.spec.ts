/**
 * Redis and the SQL servers have several scripts or routines for one operation, and each has its own checks of the owner,
 * the fencing token and the expiry. The backend contract reaches only some of them.
 */
import assert from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';
import { afterAll, beforeAll, beforeEach, describe, expect, it } from '@jest/globals';
import { mysql } from '../../lib/backends/mysql/index.js';
import { publicPostgres } from '../support/backends/public-postgres.js';
import { redis } from '../../lib/backends/redis/index.js';
import {
  isGrant,
  type Claim,
  type Grant,
  type LockBackend,
  type PendingClaim,
} from '../../lib/spi/lock-backend.js';
import { contendedBatch, SQL_BATCHES } from '../support/backends/batches.js';
import { busy, granted, RedisFixture } from '../support/backends/redis-fixture.js';
import { SQL_DATABASES } from '../support/backends/sql-databases.js';

const TTL_MS = 600_000;
/** Tokens follow the clock in microseconds, so reserving this many has the effect of setting it back. */
const RESERVED = 1_000_000_000;
const MODES = ['exclusive', 'shared'] as const;

const SERVERS = [
  { name: 'Redis', open: () => RedisFixture.open(), create: redis, batches: [] },
  ...SQL_DATABASES.map((sql) => ({
    name: sql.name,
    open: () => sql.open(),
    create: sql.kind === 'mysql' ? mysql : publicPostgres,
    batches: SQL_BATCHES,
  })),
];

type ClaimPath = [name: string, send: (claim: Claim) => Promise<Grant | PendingClaim>];
type ReleasePath = [name: string, send: (grant: Grant) => Promise<string>];

describe.each(SERVERS)('the requests on $name', (server) => {
  let fixture: Awaited<ReturnType<typeof server.open>>;
  let backend: LockBackend;
  /** Sets the scene, so that `backend` knows nothing about a key and leaves the decision to the server. */
  let other: LockBackend;
  /** Has a lockDelay. */
  let delaying: LockBackend;
  let tests = 0;
  let key: string;

  beforeAll(async () => {
    fixture = await server.open();
    backend = (await fixture.connect()).backend;
    other = (await fixture.connect()).backend;
    delaying = (await fixture.connect(server.create(fixture.server.url, { lockDelay: 60_000 }))).backend;
  });
  beforeEach(() => {
    key = `trial:${++tests}`;
  });
  afterAll(() => fixture.close());

  const claim = (terms: Partial<Claim> = {}): Claim => fixture.claim({ key, ttlMs: TTL_MS, ...terms });
  const withTtl = (grant: Grant, ttlMs: number): Grant => ({ ...grant, claim: { ...grant.claim, ttlMs } });
  const holders = async () => (await other.inspect(key))?.holders ?? [];

  async function expire(grant: Grant): Promise<Grant> {
    expect(await other.renew([withTtl(grant, 1)])).toEqual(['renewed']);
    await sleep(4);
    return grant;
  }

  async function evicted(terms: Partial<Claim> = {}): Promise<Grant> {
    const grant = await granted(other, claim(terms));
    await other.evict(key);
    return grant;
  }

  /** Returns a holder and the key's last token, which is ahead of the clock. */
  async function aheadOfClock(): Promise<[Grant, bigint]> {
    const holder = await granted(other, claim());
    return [holder, (await other.reserve!(holder, RESERVED))! + BigInt(RESERVED - 1)];
  }

  async function expectHeld(result: Grant | PendingClaim, aboveFence = 0n): Promise<void> {
    assert(isGrant(result), 'the claim must be granted');
    const holder = (await holders()).find(({ owner }) => owner === result.claim.owner);
    expect([holder?.fence, holder?.state]).toEqual([result.fence, undefined]);
    expect(holder?.expiresInMs).toBeGreaterThan(TTL_MS / 2);
    expect(result.fence).toBeGreaterThan(aboveFence);
  }

  // As in the core, an entry that a batch has skipped is sent on its own.
  const claimPaths: ClaimPath[] = [
    ['on its own', (one) => backend.claim(one)],
    [
      'with the release of a lost lock',
      async (one) => {
        const release = backend.release({ claim: claim(), fence: 1n, sentAtMs: 0 }, 0, true);
        return (await Promise.all([release, backend.claim(one)]))[1];
      },
    ],
    ...server.batches.map(({ method, send }): ClaimPath => [
      `through ${method}`,
      async (one) => {
        const [result] = await send(backend, [one]);
        return typeof result === 'object' ? result : backend.claim(one);
      },
    ]),
  ];
  const releasePaths: ReleasePath[] = [
    ['on its own', (grant) => backend.release(grant)],
    [
      'with the next claim',
      async (grant) =>
        (await Promise.all([backend.release(grant, 0, true), backend.claim(claim({ queue: true }))]))[0],
    ],
    ...server.batches.map(({ method, send }): ReleasePath => [
      `through ${method}`,
      async (grant) => {
        const [result] = await send(backend, [grant]);
        return result === 'released' ? result : backend.release(grant);
      },
    ]),
  ];

  describe.each(claimPaths)('a claim that is sent %s', (_, send) => {
    describe.each([{ queue: false }, { queue: true }])('with queue: $queue', (terms) => {
      it.each(['released', 'expired', 'abandoned'])(
        'gets a greater token than a lock that was %s, although the clock is behind',
        async (end) => {
          const [holder, last] = await aheadOfClock();
          if (end === 'released') await other.release(holder);
          else if (end === 'expired') await expire(holder);
          else await other.abandon(holder.claim);
          await expectHeld(await send(claim(terms)), last);
        },
      );

      it('is refused while another owner holds the key', async () => {
        const holder = await granted(other, claim());
        expect(await send(claim(terms))).toHaveProperty('busy');
        await expectHeld(holder);
      });

      it("is refused while the key is busy for its owner's minHold", async () => {
        const holder = await granted(other, claim(terms));
        await other.release(holder, TTL_MS);
        expect(await send(holder.claim)).toHaveProperty('busy');
      });

      it("is refused during the lockDelay of its owner's expired lease", async () => {
        const holder = await expire(await granted(delaying, claim(terms)));
        expect(await send(holder.claim)).toHaveProperty('busy');
      });

      it('gets the same token when it is repeated, and a greater one after its expiry', async () => {
        const holder = await granted(other, claim(terms));
        expect(await send(holder.claim)).toMatchObject({ fence: holder.fence });
        await expire(holder);
        await expectHeld(await send(holder.claim), holder.fence);
      });

      it('is denied after it was abandoned, also when the key has had another holder since', async () => {
        const late = claim(terms);
        await other.abandon(late);
        await other.release((await send(claim(terms))) as Grant);
        await expect(send(late)).rejects.toMatchObject({ certainty: 'denied' });
        expect(await other.inspect(key)).toBeNull();
      });
    });

    it('gets a greater token as the first waiter, although the clock is behind', async () => {
      const [holder, last] = await aheadOfClock();
      const waiter = claim({ queue: true, firm: true });
      await busy(backend, waiter);
      await other.release(holder);
      await expectHeld(await send(waiter), last);
    });

    it('is refused as the first waiter while the key is busy for a minHold', async () => {
      const holder = await granted(other, claim());
      const waiter = claim({ queue: true });
      await busy(backend, waiter);
      await other.release(holder, TTL_MS);
      expect(await send(waiter)).toHaveProperty('busy');
    });
  });

  describe.each(releasePaths)('a release that is sent %s', (_, send) => {
    describe.each([
      ['no waiter', undefined],
      ['a waiter', { queue: true }],
      ['a waiter that accepts no handoff', { queue: true, firm: true }],
    ])('with %s', (_name, terms) => {
      const addWaiter = async () => terms && busy(other, claim(terms));

      it('spares a later holder', async () => {
        const stale = await evicted();
        const holder = await granted(other, claim());
        await addWaiter();
        expect(await send(stale)).toBe('gone');
        await expectHeld(holder);
      });

      it('reports an expired lease as gone, and keeps its lockDelay', async () => {
        const holder = await granted(delaying, claim());
        await addWaiter();
        expect(await send(await expire(holder))).toBe('gone');
        expect(await holders()).toMatchObject([{ state: 'delayed' }]);
      });

      it('is followed by a greater token, although the clock is behind', async () => {
        const [holder, last] = await aheadOfClock();
        const waiter = await addWaiter();
        expect(await send(holder)).toBe('released');
        await (waiter?.retry() ?? other.claim(claim()));
        expect((await holders())[0]?.fence).toBeGreaterThan(last);
      });
    });
  });

  it('deny an abandoned claim that is sent with the release of its key', async () => {
    const [holder, late] = [await granted(other, claim()), claim({ queue: true })];
    await other.abandon(late);
    expect(await Promise.allSettled([backend.release(holder, 0, true), backend.claim(late)])).toMatchObject([
      { value: 'released' },
      { reason: { certainty: 'denied' } },
    ]);
    expect(await other.inspect(key)).toBeNull();
  });

  it('deny an abandoned claim that is sent with a release to another waiter', async () => {
    const [holder, late] = [await granted(other, claim()), claim({ queue: true })];
    await other.abandon(late);
    await busy(other, claim({ queue: true }));
    expect(await Promise.allSettled([backend.release(holder, 0, true), backend.claim(late)])).toMatchObject([
      { value: 'released' },
      { reason: { certainty: 'denied' } },
    ]);
  });

  it('grant a claim that is sent with the release of its key, although another was abandoned', async () => {
    const holder = await granted(other, claim());
    await other.abandon(claim());
    const [, next] = await Promise.all([
      backend.release(holder, 0, true),
      backend.claim(claim({ queue: true })),
    ]);
    await expectHeld(next, holder.fence);
  });

  it('refuse the first waiter if its retry is sent with the release of a lost lock', async () => {
    const stale = await evicted();
    const holder = await granted(other, claim());
    const waiter = await busy(backend, claim({ queue: true }));
    expect(await Promise.all([backend.release(stale, 0, true), waiter.retry()])).toMatchObject([
      'gone',
      { busy: {} },
    ]);
    await expectHeld(holder);
  });

  it('keep the waiters of a key when its holder abandons it', async () => {
    const holder = await granted(other, claim());
    await busy(other, claim({ queue: true, firm: true }));
    await backend.abandon(holder.claim);
    await busy(backend, claim());
  });

  describe.each(MODES)('of an owner whose %s lease has ended', (mode) => {
    it.each<[string, (grant: Grant) => Promise<unknown>, unknown]>([
      ['a renewal', (grant) => backend.renew([withTtl(grant, 1_000)]), ['gone']],
      ['a release', (grant) => backend.release(grant), 'gone'],
      ['a release with minHold', (grant) => backend.release(grant, 1_000), 'gone'],
      ['a cleanup', (grant) => backend.abandon(grant.claim), undefined],
    ])('neither shorten its lockDelay nor affect a later holder: %s', async (_, send, outcome) => {
      const stale = await expire(await granted(delaying, claim({ mode })));
      expect(await send(stale)).toEqual(outcome);
      expect(await holders()).toMatchObject([{ state: 'delayed' }]);
      await other.evict(key);
      const holder = await granted(other, claim({ mode }));
      expect(await send(stale)).toEqual(outcome);
      await expectHeld(holder);
    });

    it('grant its repeated claim with a new token, which an eviction of the old one spares', async () => {
      const stale = await expire(await granted(other, claim({ mode })));
      const holder = await granted(backend, stale.claim);
      expect(await backend.evictHolder?.(key, { owner: stale.claim.owner, fence: stale.fence })).toBe(false);
      await expectHeld(holder, stale.fence);
    });

    it('refuse its repeated claim during its lockDelay', async () => {
      const stale = await expire(await granted(delaying, claim({ mode })));
      await busy(delaying, stale.claim);
    });

    it('find nothing to evict', async () => {
      await expire(await granted(other, claim({ mode })));
      expect(await backend.evict(key)).toBe(false);
    });

    it('spare a later holder with the same token, as after a loss of data', async () => {
      const holder = await granted(other, claim({ mode }));
      expect(await backend.evictHolder?.(key, { owner: claim().owner, fence: holder.fence })).toBe(false);
      await expectHeld(holder);
    });
  });

  it.each<[string, (grant: Grant) => Promise<unknown>]>([
    ['a renewal', (grant) => backend.renew([grant])],
    ['a repeated claim', (grant) => backend.claim(grant.claim)],
    ['a release', (grant) => backend.release(grant)],
    ['a release with minHold', (grant) => backend.release(grant, 1_000)],
    ['a release in a batch', (grant) => contendedBatch(backend, [grant], 'tryKeyBatch')],
    ['a cleanup', (grant) => backend.abandon(grant.claim)],
    ['an expiry', (grant) => expire(grant).then(() => busy(backend, claim()))],
  ])('of one reader do not change the leases of the others: %s', async (_, send) => {
    const earlier = await granted(other, claim({ mode: 'shared' }));
    const own = await granted(backend, claim({ mode: 'shared', ttlMs: TTL_MS / 4 }));
    const later = await granted(other, claim({ mode: 'shared' }));
    await send(own);
    await expectHeld(earlier);
    await expectHeld(later);
  });

  it('grant a key whose readers have all expired', async () => {
    const readers = [
      await granted(other, claim({ mode: 'shared' })),
      await granted(other, claim({ mode: 'shared' })),
    ];
    for (const reader of readers) await expire(reader);
    await expectHeld(await backend.claim(claim()));
  });
});
