/** Contract cases for owner checks, eviction and inspection. */
import assert from 'node:assert/strict';
import type { Grant, LockMode } from '../../../spi/lock-backend.js';
import { cases } from '../contract-case.js';
import { expectGrant } from '../expectations.js';
import type { ContractFixture } from '../contract-fixture.js';

async function staleOwnerIsPowerless(mode: LockMode, t: ContractFixture): Promise<void> {
  const stale = await t.granted(t.claim(mode, { ttlMs: t.shortTtlMs }));
  await t.expire();
  const owner = await t.granted(t.rival(mode));
  assert.deepEqual(await t.backend.renew([stale]), ['gone']);
  assert.equal(await t.backend.release(stale), 'gone');
  await t.backend.abandon(stale.claim);
  await t.busy(t.rival(mode));
  assert.deepEqual(await t.backend.renew([owner]), ['renewed'], 'the new holder must be able to renew');
  assert.equal(await t.backend.release(owner), 'released', 'the new holder must be able to release');
}

async function releaseAfterExpiry(mode: LockMode, t: ContractFixture): Promise<void> {
  const grant = await t.granted(t.claim(mode, { ttlMs: t.shortTtlMs }));
  await t.expire();
  assert.equal(await t.backend.release(grant), 'gone');
  assert.equal(await t.backend.inspect(t.key), null);
}

async function releaseTwice(t: ContractFixture): Promise<void> {
  const grant = await t.granted(t.claim());
  assert.equal(await t.backend.release(grant), 'released');
  const successor = await t.granted(t.claim());
  assert(
    ['released', 'gone'].includes(await t.backend.release(grant)),
    "a repeated release must return 'released' or 'gone'",
  );
  await t.busy(t.claim());
  assert.deepEqual(await t.backend.renew([successor]), ['renewed'], 'the next holder must be unaffected');
}

async function handleWorksElsewhere(mode: LockMode, t: ContractFixture): Promise<void> {
  const other = await t.connect();
  const grant = await t.granted(t.claim(mode));
  const handle = JSON.stringify({ ...grant, fence: String(grant.fence) });
  const carried = JSON.parse(handle) as Omit<Grant, 'fence'> & { fence: string };
  const adopted: Grant = { ...carried, fence: BigInt(carried.fence) };
  assert.deepEqual(await other.backend.renew([adopted]), ['renewed']);
  assert.equal(await other.backend.release(adopted), 'released');
  assert.deepEqual(await t.backend.renew([grant]), ['gone']);
  await t.granted(t.rival(mode));
}

async function ownersExclude(t: ContractFixture): Promise<void> {
  const claim = t.claim();
  const grant = await t.granted(claim);
  const other = await t.connect();
  await t.busy(t.claim());
  await t.busy({ ...claim, owner: `${claim.owner}x` });
  await t.busy({ ...claim, owner: claim.owner.toUpperCase() });
  await t.busy(t.claim(), other.backend);
  for (const owner of [`${claim.owner}x`, claim.owner.toUpperCase()]) {
    const impostor: Grant = { ...grant, claim: { ...claim, owner } };
    assert.equal(await t.backend.release(impostor), 'gone');
    assert.deepEqual(await t.backend.renew([impostor]), ['gone']);
  }
  assert.equal(await t.backend.release(grant), 'released');
}

async function evictFrees(mode: LockMode, t: ContractFixture): Promise<void> {
  const grant = await t.granted(t.claim(mode));
  assert.equal(await t.backend.evict(t.key), true);
  assert.equal(await t.backend.inspect(t.key), null);
  assert.equal(await t.backend.evict(t.key), false, 'evict() must return false for a free key');
  const next = await t.granted(t.rival(mode));
  t.assertInvariant(next.fence > grant.fence, 'the fencing token must increase after an eviction');
}

async function evictWakes(t: ContractFixture): Promise<void> {
  await t.granted(t.claim());
  const place = await t.queued();
  const hints = t.listen(place);
  assert.equal(await t.backend.evict(t.key), true);
  await t.hinted(hints, 'the waiter');
  expectGrant(await place.retry());
}

async function evictDoubts(t: ContractFixture): Promise<void> {
  const grant = await t.granted(t.claim());
  const { doubts } = t.first;
  doubts.length = 0;
  await t.backend.evict(t.key);
  const told = (): boolean => doubts.includes(grant.claim.owner) || doubts.includes(undefined);
  await t.until(told, 'a revalidate() call for the evicted lease');
}

async function evictEverybody(t: ContractFixture): Promise<void> {
  const readers = [await t.granted(t.claim('shared')), await t.granted(t.claim('shared'))];
  assert.equal(await t.backend.evict(t.key), true);
  assert.deepEqual(await t.backend.renew(readers), ['gone', 'gone']);
  await t.expectFree();
}

async function evictNobody(t: ContractFixture): Promise<void> {
  assert.equal(await t.backend.evict(t.key), false);
  assert.equal(await t.backend.inspect(t.key), null);
  await t.granted(t.claim('exclusive', { ttlMs: t.shortTtlMs }));
  await t.expire();
  assert.equal(await t.backend.evict(t.key), false, 'evict() must return false for an expired lease');
}

async function inspects(mode: LockMode, t: ContractFixture): Promise<void> {
  assert.equal(await t.backend.inspect(t.key), null);
  const claim = t.claim(mode, mode === 'permits' ? { take: 2, of: 5 } : {});
  const grant = await t.granted(claim);
  await t.busy(t.rival(mode, { queue: true, ...(mode === 'permits' && { take: 4, of: 5 }) }));
  const snapshot = await t.snapshot();
  const [holder] = snapshot.holders;
  assert.deepEqual([snapshot.key, snapshot.mode, snapshot.of], [t.key, mode, claim.of]);
  assert.equal(snapshot.holders.length, 1);
  assert(holder, 'inspect() must report a holder');
  assert.deepEqual([holder.owner, holder.take, holder.fence], [claim.owner, claim.take, grant.fence]);
  assert(holder.expiresInMs > 0 && holder.expiresInMs <= claim.ttlMs);
}

async function inspectsSeveral(t: ContractFixture): Promise<void> {
  const grants = [];
  for (let n = 0; n < 3; n++) grants.push(await t.granted(t.claim('shared')));
  const { holders } = await t.snapshot();
  const seen = holders.map(({ owner, fence }) => `${owner} ${fence}`).sort();
  assert.deepEqual(seen, grants.map(({ claim, fence }) => `${claim.owner} ${fence}`).sort());
}

export const ownership = cases('ownership', [
  {
    id: 'stale-owner',
    title: 'lets only the new holder renew and release after a takeover',
    runIn: staleOwnerIsPowerless,
  },
  {
    id: 'release-expired',
    title: "returns 'gone' for a release after expiry",
    runIn: releaseAfterExpiry,
  },
  {
    id: 'release-again',
    title: 'releases idempotently',
    run: releaseTwice,
  },
  {
    id: 'handle',
    title: 'lets another client renew and release through a handle',
    runIn: handleWorksElsewhere,
  },
  {
    id: 'owner-identity',
    title: 'distinguishes owners, even within one client',
    run: ownersExclude,
  },
  { id: 'evict', title: 'frees a key on eviction', runIn: evictFrees },
  {
    id: 'evict-wakes',
    title: 'wakes waiters on eviction',
    wakeUp: ['queue', 'notify'],
    run: evictWakes,
  },
  {
    id: 'evict-doubts',
    title: 'requests revalidation of an evicted lease through revalidate()',
    wakeUp: ['queue', 'notify'],
    run: evictDoubts,
  },
  {
    id: 'evict-all',
    title: 'evicts all holders',
    modes: ['exclusive', 'shared'],
    run: evictEverybody,
  },
  {
    id: 'evict-nobody',
    title: 'returns false when there is no holder to evict',
    run: evictNobody,
  },
  {
    id: 'inspect',
    title: 'reports the mode, owner, permits, fencing token and expiry of a held key',
    runIn: inspects,
  },
  { id: 'inspect-all', title: 'reports all holders', modes: ['shared'], run: inspectsSeveral },
]);
