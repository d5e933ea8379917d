import { setTimeout as sleep } from 'node:timers/promises';
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, it } from '@jest/globals';
import pg from 'pg';
import { fenceGuard, postgres } from '../../../lib/backends/postgres/index.js';
import { Locks } from '../../../lib/core/locks.js';
import type { ContendedBatching } from '../../../lib/spi/contended-batch.js';
import {
  isGrant,
  type Claim,
  type Grant,
  type LockBackend,
  type PendingClaim,
} from '../../../lib/spi/lock-backend.js';
import { contendedBatch, contendedOutcomes, countBatches, times } from '../../support/backends/batches.js';
import { PostgresFixture } from '../../support/backends/postgres-fixture.js';
import { busy, ENTRY_TTL_MS, granted, listenTo, untilWoken } from '../../support/backends/redis-fixture.js';
import { beforeExpiry, checkSafety } from '../../support/before-expiry.js';
import { FaultProxy } from '../../support/network/fault-proxy.js';
import { PostgresProxyConnection } from '../../support/network/sql-protocol.js';

describe('a PostgreSQL batch of contended keys', () => {
  const closers: (() => unknown)[] = [];
  let fixture: PostgresFixture;
  let backend: LockBackend;
  /** Another process. */
  let other: LockBackend;

  beforeAll(async () => {
    fixture = await PostgresFixture.open();
  });
  beforeEach(async () => {
    backend = (await fixture.connect()).backend;
    other = (await fixture.connect()).backend;
  });
  afterEach(async () => {
    for (const close of closers.splice(0).reverse()) await close();
    await fixture.stopAll();
    await fixture.server.wipe();
  });
  afterAll(() => fixture.close());

  const claim = (key: string, terms: Partial<Claim> = {}): Claim =>
    fixture.claim({ key: `trial:${key}`, ttlMs: 60_000, queue: true, ...terms });
  const ownerOf = async (key: string): Promise<string | undefined> =>
    (await other.inspect(`trial:${key}`))?.holders[0]?.owner;

  async function transaction(...statements: string[]): Promise<pg.Client> {
    const client = new pg.Client(fixture.server.url);
    await client.connect();
    closers.push(() => client.end());
    for (const sql of ['BEGIN', ...statements]) await client.query(sql);
    return client;
  }

  async function service(own: LockBackend): Promise<Locks> {
    const locks = new Locks(own, { prefix: 'trial', ttl: '5m', wait: '4m', callTimeout: '10s' });
    closers.push(() => locks.stop());
    await locks.start();
    return locks;
  }

  it('queues claims, keeps the position of retries, and hands off in FIFO order with increasing tokens', async () => {
    const first = await granted(other, claim('a'));
    const claims = times(3, () => claim('a'));
    await beforeExpiry(ENTRY_TTL_MS, async () => {
      const places = (await contendedBatch(backend, claims)) as PendingClaim[];
      const blockers = [0, 1, 2].map((ahead) => ({ holder: first.claim.owner, ahead }));
      expect(places.map((place) => place.busy)).toMatchObject(blockers);
      const retries = claims.map((one, nth) => ({ claim: one, place: places[nth]! })).reverse();
      expect(await contendedBatch(backend, retries)).toEqual(places.toReversed());
      expect(places.map((place) => place.busy)).toMatchObject(blockers);

      let holder = first;
      for (const [nth, place] of places.entries()) {
        const listener = listenTo(place);
        expect(await contendedOutcomes(nth % 2 ? backend : other, [holder])).toEqual(['released']);
        await untilWoken(listener);
        const next = place.takeOver?.() as Grant;
        expect(next.claim).toEqual(claims[nth]);
        checkSafety(() => expect(next.fence).toBeGreaterThan(holder.fence));
        expect(await ownerOf('a')).toBe(next.claim.owner);
        holder = next;
      }
    });
  });

  it('applies the release of a key before its claims, which cannot overtake a waiter', async () => {
    const [a, b] = [await granted(backend, claim('a')), await granted(backend, claim('b'))];
    await beforeExpiry(ENTRY_TTL_MS, async () => {
      const waiter = claim('b');
      await busy(other, waiter);
      const entries = [claim('b'), claim('a'), claim('a'), b, a, claim('new'), claim('new')];
      expect((await contendedOutcomes(backend, entries)).join()).toBe(
        'busy,granted,busy,released,released,granted,busy',
      );
      expect(await ownerOf('b')).toBe(waiter.owner);
    });
  });

  it('reserves a key for its first waiter if that accepts no handoff', async () => {
    const held = await granted(other, claim('a'));
    await beforeExpiry(ENTRY_TTL_MS, async () => {
      const [first, second] = [claim('a', { firm: true }), claim('a')];
      const [place, later] = [await busy(backend, first), await busy(backend, second)];
      const listener = listenTo(place);
      await contendedBatch(other, [held]);
      await untilWoken(listener);
      const entries = [
        { claim: second, place: later },
        claim('a', { queue: false }),
        { claim: first, place },
      ];
      expect(await contendedOutcomes(backend, entries)).toEqual(['busy', 'busy', 'granted']);
      expect(await other.inspect('trial:a')).toMatchObject({ holders: [{ owner: first.owner }], waiting: 1 });
    });
  });

  it('returns the same grant to a repeated claim, and leaves no entry for a claim that does not wait', async () => {
    const held = await granted(other, claim('a'));
    const [again, refused] = await contendedBatch(backend, [held.claim, claim('a', { queue: false })]);
    expect([again, refused]).toMatchObject([{ fence: held.fence }, { busy: { holder: held.claim.owner } }]);
    expect(await other.inspect('trial:a')).toMatchObject({ waiting: 0 });
  });

  it('skips the unusual cases without changing a row', async () => {
    const stale = await granted(other, claim('stale', { ttlMs: 1 }));
    await sleep(5);
    await granted(other, claim('stale'));
    await granted(other, claim('shared', { mode: 'shared' }));
    await other.release(await granted(other, claim('lingering')), 60_000);
    await granted(other, claim('held'));
    await other.release(await granted(other, claim('free')));
    const late = [claim('held'), claim('free'), claim('new')];
    for (const one of late) await other.abandon(one);
    const rows = () =>
      fixture.server.query(
        'SELECT * FROM interlock_lock LEFT JOIN interlock_waiter USING (key) ORDER BY key',
      );
    const before = await rows();
    const entries = [stale, claim('shared'), claim('lingering'), ...late];
    expect(await contendedOutcomes(backend, entries)).toEqual(entries.map(() => 'skipped'));
    expect(await rows()).toEqual(before);
  });

  it('queues behind a guarded lease, and neither releases nor takes over one', async () => {
    const [held, expiring, guard] = await beforeExpiry(500, async () => {
      const grants = [
        await granted(other, claim('b')),
        await granted(other, claim('c', { ttlMs: 500 })),
      ] as const;
      const guards = grants.map(
        ({ claim: { key }, fence }) =>
          `SELECT ${fenceGuard({ key, serverKey: key, fence }, { schema: 'public' })}`,
      );
      return [...grants, await transaction(...guards)] as const;
    });
    const neighbor = await granted(other, claim('d'));
    await sleep(510);
    const entries = [claim('a'), held, claim('b'), claim('c'), neighbor];
    expect((await contendedOutcomes(backend, entries)).join()).toBe(
      'granted,postponed,busy,skipped,released',
    );
    expect(await fixture.server.query(`SELECT owner FROM interlock_lock WHERE key = 'trial:c'`)).toEqual([
      { owner: expiring.claim.owner },
    ]);
    await guard.query('COMMIT');
    expect(await contendedOutcomes(backend, [held])).toEqual(['released']);
  });

  it('postpones the entries of a locked row three times, then skips them, and applies their neighbors', async () => {
    const held = await granted(other, claim('b'));
    await transaction(`SELECT FROM interlock_lock WHERE key = 'trial:b' FOR UPDATE`);
    const waiter = claim('b');
    for (const [nth, outcome] of ['postponed', 'postponed', 'postponed', 'skipped'].entries())
      expect(await contendedOutcomes(backend, [held, waiter, claim(`c${nth}`)])).toEqual([
        outcome,
        outcome,
        'granted',
      ]);
  });

  it('does not wait for a locked queue entry, and wakes its waiter instead of handing off', async () => {
    const held = await granted(other, claim('a'));
    await beforeExpiry(ENTRY_TTL_MS, async () => {
      const waiter = claim('a');
      const place = await busy(backend, waiter);
      const listener = listenTo(place);
      const blocker = await transaction('SELECT FROM interlock_waiter FOR UPDATE');
      expect(await contendedOutcomes(backend, [held, { claim: waiter, place }])).toEqual([
        'released',
        'postponed',
      ]);
      expect([listener.hints, place.takeOver?.()]).toEqual([1, undefined]);
      await blocker.query('COMMIT');
      expect(await contendedOutcomes(backend, [{ claim: waiter, place }])).toEqual(['granted']);
    });
  });

  it('applies the entries of existing keys while the insert of another key stays uncommitted', async () => {
    const [a, d] = [await granted(other, claim('a')), await granted(other, claim('d'))];
    await transaction(`INSERT INTO interlock_lock (key, fence) VALUES ('trial:c', 1)`);
    expect((await contendedOutcomes(backend, [a, claim('b'), claim('c'), claim('d')])).join()).toBe(
      'released,skipped,skipped,busy',
    );
    expect([await ownerOf('a'), await ownerOf('b'), await ownerOf('d')]).toEqual([
      undefined,
      undefined,
      d.claim.owner,
    ]);
  });

  it.each([
    ['only a queue entry', `'{held}', '{next}', '{1000}', '{true}', '{""}'`, 'off'],
    ['a grant', `'{free,held}', '{next,next}', '{1000,1000}', '{true,true}', '{"",""}'`, 'on'],
    ['a handoff', `'{held,held}', '{holder,next}', '{0,1000}', '{false,true}', '{"",""}'`, 'on'],
  ])('waits for the disk unless it writes %s', async (_, entries, mode) => {
    await granted(other, claim('', { key: 'held', owner: 'holder' }));
    await busy(other, claim('', { key: 'held' }));
    const client = await transaction(`SELECT interlock_batch_v8(${entries}, 0)`);
    expect((await client.query('SHOW synchronous_commit')).rows).toEqual([{ synchronous_commit: mode }]);
  });

  it('resolves a release after its notification was sent, and the other entries before', async () => {
    const [a, b] = [await granted(backend, claim('a')), await granted(backend, claim('b'))];
    await beforeExpiry(ENTRY_TTL_MS, async () => {
      const listener = listenTo(await busy(other, claim('a')));
      const [handoff, ...others] = await (backend as LockBackend & ContendedBatching).tryContendedBatch([
        { type: 'release', grant: a },
        { type: 'release', grant: b },
        { type: 'claim', claim: claim('c') },
      ]);
      expect([handoff, ...others]).toMatchObject([
        expect.any(Promise),
        'released',
        { fence: expect.any(BigInt) },
      ]);
      expect(await handoff).toBe('released');
      await untilWoken(listener);
    });
  });

  it('applies lockDelay to the leases that it grants', async () => {
    const { backend: delayed } = await fixture.connect(
      postgres(fixture.server.url, { schema: 'public', lockDelay: '1m' }),
    );
    const held = await granted(delayed, claim('used'));
    await contendedBatch(delayed, [held, claim('used', { ttlMs: 1 }), claim('new', { ttlMs: 1 })]);
    await sleep(5);
    for (const key of ['used', 'new'])
      expect((await other.inspect(`trial:${key}`))?.holders).toMatchObject([{ state: 'delayed' }]);
  });

  it('grants each key once, and never deadlocks, when processes create the same keys in opposite orders', async () => {
    for (let round = 0; round < 10; round++) {
      const keys = times(40, (n) => `k${n + 20 * round}`);
      const batches = times(4, (n) =>
        contendedBatch(
          n % 2 ? backend : other,
          (n < 2 ? keys : keys.toReversed()).map((key) => claim(key, { queue: false })),
        ),
      );
      const grants = (await Promise.all(batches))
        .flat()
        .filter((one) => typeof one === 'object' && isGrant(one));
      expect(new Set(grants.map((grant) => grant.claim.key)).size).toBe(grants.length);
      expect(await contendedOutcomes(backend, grants)).toEqual(grants.map(() => 'released'));
    }
  });

  /** Lets 40 callers per service lock 20 keys, and checks mutual exclusion and fencing tokens. */
  async function compete(services: readonly Locks[], onLock = (): void => undefined): Promise<number> {
    const holders = new Set<string>();
    const fences = new Map<string, bigint>();
    let count = 0;
    const caller = async (locks: Locks, nth: number): Promise<void> => {
      for (let cycle = 0; cycle < 8; cycle++) {
        const key = `k${(7 * nth + cycle) % 20}`;
        await locks.using(key, async ({ fence }) => {
          expect([holders.has(key), fence > (fences.get(key) ?? 0n)]).toEqual([false, true]);
          holders.add(key);
          fences.set(key, fence);
          count++;
          onLock();
          await sleep(2);
          holders.delete(key);
        });
      }
    };
    await Promise.all(services.flatMap((locks) => times(40, (nth) => caller(locks, nth))));
    return count;
  }

  it('carries nearly all claims and releases of services that compete for their keys', async () => {
    const backends = times(2, () => postgres(fixture.server.url, { schema: 'public', max: 2 }));
    const counts = backends.map(countBatches);
    const locks = await compete(await Promise.all(backends.map(service)));
    // Each lock takes a claim and a release.
    expect(counts[0]!.applied + counts[1]!.applied).toBeGreaterThan(1.4 * locks);
    expect(counts.map(({ failed }) => failed)).toEqual([0, 0]);
  });

  it('serves every caller, one at a time, although responses are lost', async () => {
    const proxy = await FaultProxy.to(fixture.server.port, Math.random, PostgresProxyConnection);
    closers.push(() => proxy.stop());
    const url = Object.assign(new URL(fixture.server.url), { hostname: '127.0.0.1', port: proxy.port });
    const backends = [url.href, fixture.server.url].map((address) =>
      postgres(address, { schema: 'public', max: 2 }),
    );
    const counts = countBatches(backends[0]!);
    const services = await Promise.all(backends.map(service));
    let locks = 0;
    await compete(services, () => {
      if (++locks % 100 === 0) proxy.loseReply((names) => names.includes('interlock_batch_'));
    });
    expect(counts.failed).toBeGreaterThan(0);
    expect(await other.inspectAll?.(times(20, (n) => `trial:k${n}`))).toEqual(times(20, () => null));
  });

  it('fails only the waiters that abort, time out or are rejected', async () => {
    const keys = times(20, (n) => `k${n}`);
    const held = await Promise.all(keys.map((key) => granted(other, claim(key))));
    await fixture.server.query(`ALTER TABLE interlock_waiter ADD CONSTRAINT bad CHECK (key <> 'trial:k7')`);
    closers.push(() => fixture.server.query('ALTER TABLE interlock_waiter DROP CONSTRAINT bad'));
    const locks = await service(postgres(fixture.server.url, { schema: 'public', max: 1 }));
    const options = {
      k5: { signal: AbortSignal.timeout(1) },
      k6: { wait: '5ms' },
      k7: { wait: '50ms' },
    } as const;
    const calls = keys.map((key) =>
      locks.using(key, key in options ? options[key as keyof typeof options] : {}, () => key),
    );
    const results = Promise.allSettled(calls);
    await Promise.allSettled(calls.slice(5, 8));
    await contendedBatch(other, held).then((outcomes) =>
      Promise.all(held.filter((_, n) => outcomes[n] !== 'released').map((grant) => other.release(grant))),
    );
    const failed = (await results).flatMap(({ status }, n) => (status === 'rejected' ? [keys[n]] : []));
    expect(failed).toEqual(['k5', 'k6', 'k7']);
  });
});
