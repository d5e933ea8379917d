/** Contract cases for monotonically increasing fencing tokens. */
import assert from 'node:assert/strict';
import type { Grant, LockMode } from '../../../spi/lock-backend.js';
import { casesRequiring } from '../contract-case.js';
import type { ContractFixture } from '../contract-fixture.js';

function assertIncreasing(t: ContractFixture, grants: readonly Grant[]): void {
  const fences = grants.map(({ fence }) => fence);
  const risen = fences.every((fence, n) => n === 0 || fence > (fences[n - 1] ?? 0n));
  t.assertInvariant(risen, `fencing tokens must strictly increase: ${fences.join(', ')}`);
}

async function overReleases(mode: LockMode, t: ContractFixture): Promise<void> {
  const grants: Grant[] = [];
  for (let n = 0; n < 20; n++) {
    const grant = await t.granted(t.claim(mode));
    grants.push(grant);
    assert.equal(await t.backend.release(grant), 'released');
  }
  assertIncreasing(t, grants);
}

async function overEveryEnd(t: ContractFixture): Promise<void> {
  const grants: Grant[] = [];
  for (let round = 0; round < 3; round++) {
    const released = await t.granted(t.claim());
    await t.backend.release(released);
    const evicted = await t.granted(t.claim());
    await t.backend.evict(t.key);
    const abandoned = await t.granted(t.claim());
    await t.backend.abandon(abandoned.claim);
    const expired = await t.granted(t.claim('exclusive', { ttlMs: t.shortTtlMs }));
    await t.expire();
    grants.push(released, evicted, abandoned, expired);
  }
  assertIncreasing(t, grants);
}

async function amongHolders(t: ContractFixture): Promise<void> {
  const grants: Grant[] = [];
  for (let n = 0; n < 5; n++) grants.push(await t.granted(t.claim('shared')));
  assertIncreasing(t, grants);
}

async function amongPermits(t: ContractFixture): Promise<void> {
  const grants: Grant[] = [];
  for (let n = 0; n < 5; n++) grants.push(await t.granted(t.claim('permits', { of: 5 })));
  assertIncreasing(t, grants);
}

async function overModes(t: ContractFixture): Promise<void> {
  const grants: Grant[] = [];
  for (const mode of ['exclusive', 'shared', 'permits', 'shared', 'exclusive'] as const) {
    const grant = await t.granted(t.claim(mode));
    grants.push(grant);
    await t.backend.release(grant);
  }
  assertIncreasing(t, grants);
}

async function overClients(t: ContractFixture): Promise<void> {
  const grants: Grant[] = [];
  const other = await t.connect();
  for (let n = 0; n < 10; n++) {
    const backend = n % 2 === 0 ? t.backend : other.backend;
    const grant = await t.granted(t.claim(), backend);
    grants.push(grant);
    await backend.release(grant);
  }
  await other.backend.stop();
  grants.push(await t.granted(t.claim(), (await t.connect()).backend));
  assertIncreasing(t, grants);
}

async function overWaitQueue(t: ContractFixture): Promise<void> {
  const grants: Grant[] = [await t.granted(t.claim())];
  const places = [];
  for (let n = 0; n < 5; n++) places.push(await t.queued());
  for (const place of places) {
    await t.backend.release(grants.at(-1) ?? assert.fail());
    grants.push(await t.drive(t.waitFor(place), 'the next handoff'));
  }
  assertIncreasing(t, grants);
}

async function overReservations(t: ContractFixture): Promise<void> {
  const { backend } = t;
  const COUNT = 100;
  const reserve = async (grant: Grant): Promise<bigint | undefined> => backend.reserve?.(grant, COUNT);
  const other = (await t.connect()).backend;
  let newest = (await t.granted(t.claim('exclusive', { key: t.keyOf('before') }))).fence;
  for (const next of [backend, other, backend]) {
    const grant = await t.granted(t.claim(), next);
    t.assertInvariant(
      grant.fence > newest,
      `fencing token ${grant.fence} must exceed ${newest}, the last token reserved for the previous holder`,
    );
    const first = await reserve(grant);
    t.assertInvariant(
      first !== undefined && first > grant.fence,
      `reserved token ${first} must exceed the grant's token ${grant.fence}`,
    );
    newest = first + BigInt(COUNT - 1);
    const more = await reserve(grant);
    t.assertInvariant(
      more !== undefined && more > newest,
      `reserved token ${more} must exceed the previously reserved ${newest}`,
    );
    newest = more + BigInt(COUNT - 1);
    assert.deepEqual(
      await backend.renew([grant]),
      ['renewed'],
      'the lock must still be held after reserve()',
    );
    assert.equal(await backend.release(grant), 'released');
    assert.equal(await reserve(grant), undefined, 'reserve() must return undefined after release');
  }
}

export const fences = casesRequiring('fences', { fenced: true }, [
  { id: 'fence', title: 'increases the fencing token with each holder', runIn: overReleases },
  {
    id: 'fence-ends',
    title: 'increases the fencing token across release, eviction, abandonment and expiry',
    run: overEveryEnd,
  },
  {
    id: 'fence-readers',
    title: 'gives each concurrent reader its own fencing token',
    modes: ['shared'],
    run: amongHolders,
  },
  {
    id: 'fence-permits',
    title: 'gives each permit holder its own fencing token',
    modes: ['permits'],
    run: amongPermits,
  },
  {
    id: 'fence-modes',
    title: 'increases the fencing token when the mode changes',
    modes: ['exclusive', 'shared', 'permits'],
    run: overModes,
  },
  {
    id: 'fence-clients',
    title: 'increases the fencing token across clients that connect and disconnect',
    run: overClients,
  },
  {
    id: 'fence-reserve',
    title: 'reserves fencing tokens for a holder and gives higher ones to later holders',
    reserve: true,
    run: overReservations,
  },
  {
    id: 'fence-line',
    title: 'increases the fencing token in wait queue order',
    run: overWaitQueue,
  },
]);
