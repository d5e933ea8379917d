/** Contract cases for `abandon`: an abandoned claim leaves no state, even if its requests arrive late. */
import assert from 'node:assert/strict';
import type { LockMode } from '../../../spi/lock-backend.js';
import { cases } from '../contract-case.js';
import { expectBackendError, expectGrant, expectPlace } from '../expectations.js';
import type { ContractFixture } from '../contract-fixture.js';

async function removesQueueEntry(t: ContractFixture): Promise<void> {
  const holder = await t.granted(t.claim());
  const claim = t.claim('exclusive', { queue: true });
  await t.busy(claim);
  await t.backend.abandon(claim);
  assert.equal((await t.snapshot()).waiting, 0, 'the wait queue must be empty');
  await t.backend.release(holder);
  assert.equal(await t.backend.inspect(t.key), null, 'the key must not stay reserved');
  await t.expectFree();
}

async function releasesGrant(mode: LockMode, t: ContractFixture): Promise<void> {
  const claim = t.claim(mode);
  const grant = await t.granted(claim);
  await t.backend.abandon(claim);
  assert.equal(await t.backend.inspect(t.key), null);
  assert.deepEqual(await t.backend.renew([grant]), ['gone']);
  await t.granted(t.rival(mode));
}

async function wakesTheNext(t: ContractFixture): Promise<void> {
  const claim = t.claim();
  await t.granted(claim);
  const place = await t.queued();
  const hints = t.listen(place);
  await t.backend.abandon(claim);
  await t.hinted(hints, 'the next waiter');
  expectGrant(await place.retry());
}

async function headLeavesForTheNext(t: ContractFixture): Promise<void> {
  const holder = await t.granted(t.claim());
  const head = t.claim('exclusive', { queue: true });
  const headHints = t.listen(await t.busy(head));
  const place = await t.queued();
  const hints = t.listen(place);
  await t.backend.release(holder);
  await t.hinted(headHints, 'the head of the wait queue');
  await t.backend.abandon(head);
  await t.hinted(hints, 'the waiter behind the head that left');
  expectGrant(await place.retry());
}

/** The network may reorder the claim and its abandonment, but a rejection must then be `denied`. */
async function grantedOrDenied(request: Promise<unknown>): Promise<void> {
  const outcome = await request.then(
    () => 'granted',
    () => 'rejected',
  );
  if (outcome === 'rejected') await expectBackendError(request, 'denied');
}

async function inFlight(mode: LockMode, t: ContractFixture): Promise<void> {
  const claim = t.claim(mode, { queue: true });
  const request = grantedOrDenied(t.backend.claim(claim));
  await t.backend.abandon(claim);
  await request;
  assert.equal(await t.backend.inspect(t.key), null, 'no state of the abandoned claim may remain');
  await t.granted(t.rival(mode));
}

async function retryInFlight(t: ContractFixture): Promise<void> {
  const holder = await t.granted(t.claim());
  const claim = t.claim('exclusive', { queue: true });
  const place = await t.busy(claim);
  const released = t.backend.release(holder);
  const request = grantedOrDenied(place.retry());
  await Promise.all([released, request, t.backend.abandon(claim)]);
  assert.equal(await t.backend.inspect(t.key), null, 'no state of the abandoned claim may remain');
  await t.expectFree();
}

async function lateClaim(mode: LockMode, t: ContractFixture): Promise<void> {
  for (const queue of [true, false]) {
    const claim = t.claim(mode, { queue });
    await t.backend.abandon(claim);
    await expectBackendError(t.backend.claim(claim), 'denied');
    assert.equal(await t.backend.inspect(t.key), null);
  }
  await t.granted(t.rival(mode));
}

async function lateClaimAfterGrant(t: ContractFixture): Promise<void> {
  const claim = t.claim('exclusive', { queue: true });
  await t.granted(claim);
  await t.backend.abandon(claim);
  const other = await t.connect();
  await expectBackendError(other.backend.claim(claim), 'denied');
  await t.expectFree();
}

async function lateRetry(t: ContractFixture): Promise<void> {
  const holder = await t.granted(t.claim());
  const claim = t.claim('exclusive', { queue: true });
  const place = await t.busy(claim);
  await t.backend.abandon(claim);
  await expectBackendError(place.retry(), 'denied');
  assert.equal((await t.snapshot()).waiting, 0);
  await t.backend.release(holder);
  await expectBackendError(place.retry(), 'denied');
  await t.expectFree();
}

async function isIdempotent(t: ContractFixture): Promise<void> {
  const claim = t.claim();
  await t.granted(claim);
  await t.backend.abandon(claim);
  const successor = await t.granted(t.claim());
  await t.backend.abandon(claim);
  assert.deepEqual(await t.backend.renew([successor]), ['renewed'], 'the next holder must be unaffected');
  await t.busy(t.claim());
}

async function leavesOthersUnaffected(t: ContractFixture): Promise<void> {
  const elsewhere = t.keyOf('elsewhere');
  const claim = t.claim('exclusive', { queue: true });
  const same = await t.granted({ ...claim, key: elsewhere });
  const holder = await t.granted(t.claim());
  await t.busy(claim);
  const behind = await t.queued();
  await t.backend.abandon(claim);
  assert.deepEqual(await t.backend.renew([holder, same]), ['renewed', 'renewed']);
  expectPlace(await behind.retry());
}

export const abandonment = cases('abandonment', [
  {
    id: 'abandon-place',
    title: 'removes the queue entry of a waiter that abandons its claim',
    run: removesQueueEntry,
  },
  {
    id: 'abandon-grant',
    title: 'releases the grant of an abandoned claim',
    runIn: releasesGrant,
  },
  {
    id: 'abandon-wakes',
    title: 'wakes the next waiter when a holder abandons its claim',
    wakeUp: ['queue', 'notify'],
    run: wakesTheNext,
  },
  {
    id: 'abandon-at-grant',
    title: 'wakes the next waiter when the head abandons its claim just as it is granted',
    wakeUp: ['queue'],
    run: headLeavesForTheNext,
  },
  {
    id: 'abandon-in-flight',
    title: 'leaves no state for a claim abandoned in flight',
    runIn: inFlight,
  },
  {
    id: 'abandon-retry',
    title: 'leaves no state for a retry abandoned in flight',
    run: retryInFlight,
  },
  {
    id: 'late-claim',
    title: 'denies a claim that arrives after it was abandoned',
    runIn: lateClaim,
  },
  {
    id: 'late-claim-after-grant',
    title: 'denies a repeated claim that arrives after its grant was abandoned, from any client',
    run: lateClaimAfterGrant,
  },
  {
    id: 'late-retry',
    title: 'denies a retry that arrives after it was abandoned',
    run: lateRetry,
  },
  {
    id: 'abandon-again',
    title: 'abandons a claim idempotently',
    run: isIdempotent,
  },
  {
    id: 'abandon-alone',
    title: 'does not affect other keys or owners',
    run: leavesOthersUnaffected,
  },
]);
