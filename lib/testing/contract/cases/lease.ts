/** Contract cases for lease expiry and renewal. */
import assert from 'node:assert/strict';
import type { Grant, LockMode } from '../../../spi/lock-backend.js';
import { cases } from '../contract-case.js';
import { LONG_TTL_MS, mapInBatches, type ContractFixture } from '../contract-fixture.js';

const BATCH = 1_000;

async function expires(mode: LockMode, t: ContractFixture): Promise<void> {
  const grant = await t.granted(t.claim(mode, { ttlMs: t.shortTtlMs }));
  await t.expire();
  assert.deepEqual(await t.backend.renew([grant]), ['gone']);
  assert.equal(await t.backend.inspect(t.key), null);
  await t.granted(t.rival(mode));
}

async function isKeptByRenewal(mode: LockMode, t: ContractFixture): Promise<void> {
  const ttlMs = t.shortTtlMs * 4;
  const grant = await t.granted(t.claim(mode, { ttlMs }));
  await t.wait(ttlMs / 2);
  assert.deepEqual(await t.backend.renew([grant]), ['renewed']);
  await t.wait(ttlMs * 0.6);
  await t.busy(t.rival(mode));
  assert.deepEqual(await t.backend.renew([grant]), ['renewed']);
}

async function setsTheRemainingLease(mode: LockMode, t: ContractFixture): Promise<void> {
  const grant = await t.granted(t.claim(mode, { ttlMs: t.shortTtlMs }));
  const longer: Grant = { ...grant, claim: { ...grant.claim, ttlMs: LONG_TTL_MS } };
  assert.deepEqual(await t.backend.renew([longer]), ['renewed']);
  await t.expire();
  await t.busy(t.rival(mode));
  const [holder] = (await t.snapshot()).holders;
  assert(holder && holder.expiresInMs > LONG_TTL_MS / 2, 'the longer TTL must apply');
  t.assertInvariant(holder.fence === grant.fence, 'a renewal must not change the fencing token');
  assert.deepEqual(await t.backend.renew([grant]), ['renewed']);
  await t.expire();
  await t.granted(t.rival(mode));
}

async function staysReleased(mode: LockMode, t: ContractFixture): Promise<void> {
  const grant = await t.granted(t.claim(mode));
  assert.equal(await t.backend.release(grant), 'released');
  assert.deepEqual(await t.backend.renew([grant]), ['gone']);
  assert.equal(await t.backend.inspect(t.key), null, 'a renewal must not revive a released key');
  await t.granted(t.rival(mode));
}

async function staysReleasedInFlight(t: ContractFixture): Promise<void> {
  const grant = await t.granted(t.claim());
  const [released] = await Promise.all([t.backend.release(grant), t.backend.renew([grant])]);
  assert.equal(released, 'released');
  assert.equal(await t.backend.inspect(t.key), null);
  await t.expectFree();
}

async function renewsInOneCall(t: ContractFixture): Promise<void> {
  const claims = Array.from({ length: BATCH }, (_, n) =>
    t.claim('exclusive', { key: t.keyOf(`batch-${n}`) }),
  );
  const grants = await mapInBatches(claims, (claim) => t.granted(claim));
  const outcomes = await t.backend.renew(grants);
  assert.equal(outcomes.length, BATCH);
  assert(
    outcomes.every((outcome) => outcome === 'renewed'),
    'every lease must be renewed',
  );
}

async function answersInOrder(t: ContractFixture): Promise<void> {
  const grants: Grant[] = [];
  for (let n = 0; n < 6; n++)
    grants.push(await t.granted(t.claim('exclusive', { key: t.keyOf(`order-${n}`) })));
  for (const grant of grants.filter((_, n) => n % 2 === 0)) await t.backend.release(grant);
  const expected = grants.map((_, n) => (n % 2 === 0 ? 'gone' : 'renewed'));
  assert.deepEqual(await t.backend.renew(grants), expected);
  assert.deepEqual(await t.backend.renew([...grants].reverse()), [...expected].reverse());
  assert.deepEqual(await t.backend.renew([]), []);
}

async function isGoneAfterEviction(mode: LockMode, t: ContractFixture): Promise<void> {
  const grant = await t.granted(t.claim(mode));
  assert.equal(await t.backend.evict(t.key), true);
  assert.deepEqual(await t.backend.renew([grant]), ['gone']);
  assert.equal(await t.backend.release(grant), 'gone');
  const successor = await t.granted(t.rival(mode));
  assert.deepEqual(await t.backend.renew([grant]), ['gone']);
  assert.deepEqual(await t.backend.renew([successor]), ['renewed']);
}

async function givesNoMoreThanTheServer(mode: LockMode, t: ContractFixture): Promise<void> {
  const grant = await t.granted(t.claim(mode));
  const localMs = grant.sentAtMs + LONG_TTL_MS - t.clock.now();
  const [holder] = (await t.snapshot()).holders;
  assert(holder, 'inspect() must report a holder');
  // Allow for rounding on the server and for the round trip.
  assert(holder.expiresInMs <= LONG_TTL_MS, 'the lease must not exceed the requested TTL');
  assert(holder.expiresInMs >= localMs - 5_000, 'the lease must not be much shorter than the requested TTL');
}

export const lease = cases('lease', [
  { id: 'expiry', title: 'expires a lease that is not renewed', runIn: expires },
  { id: 'renewal', title: 'keeps a lease that is renewed', runIn: isKeptByRenewal },
  {
    id: 'renewal-ttl',
    title: 'sets the remaining lease to the TTL of a renewal, whether longer or shorter',
    runIn: setsTheRemainingLease,
  },
  {
    id: 'no-revival',
    title: 'does not revive a released key on renewal',
    runIn: staysReleased,
  },
  {
    id: 'no-revival-in-flight',
    title: 'does not revive a key that is released while a renewal is in flight',
    run: staysReleasedInFlight,
  },
  { id: 'renew-batch', title: 'renews a thousand leases in one call', run: renewsInOneCall },
  {
    id: 'renew-order',
    title: 'returns one result per lease of a renewal batch, in order',
    run: answersInOrder,
  },
  {
    id: 'evicted-gone',
    title: "reports an evicted lease as 'gone'",
    runIn: isGoneAfterEviction,
  },
  {
    id: 'validity',
    title: 'grants the requested TTL',
    runIn: givesNoMoreThanTheServer,
  },
]);
