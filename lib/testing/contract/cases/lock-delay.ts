/** Contract cases for the lock delay, which keeps a key blocked after its lease expires. */
import assert from 'node:assert/strict';
import type { Grant, LockMode } from '../../../spi/lock-backend.js';
import { casesRequiring } from '../contract-case.js';
import { expectPlace } from '../expectations.js';
import { LONG_TTL_MS, type ContractFixture } from '../contract-fixture.js';

/** The tolerance for rounded timestamps. */
const ROUNDING_MS = 5;

/** The server may start counting the delay slightly later than the test. */
function maxDelayMs(t: ContractFixture): number {
  return t.lockDelayMs + ROUNDING_MS;
}

async function blocksAfterExpiry(mode: LockMode, t: ContractFixture): Promise<void> {
  const startMs = t.clock.now();
  await t.granted(t.claim(mode, { ttlMs: t.shortTtlMs }));
  await t.expireLeaseOnly();
  const { busy } = await t.busy(t.rival(mode));
  assert.equal(busy.holder, undefined, 'busy.holder must be unset during the lock delay');
  const { expiresInMs = NaN } = busy;
  assert(
    expiresInMs >= 0 && expiresInMs <= maxDelayMs(t),
    `busy.expiresInMs must be within the lock delay, but is ${expiresInMs}`,
  );
  await t.drive(t.acquire(t.rival(mode, { queue: true })), 'the end of the lock delay');
  const closedMs = t.clock.now() - startMs - t.shortTtlMs;
  assert(
    closedMs >= t.lockDelayMs - ROUNDING_MS,
    `the key must be blocked for the whole lock delay, but was blocked for ${closedMs} ms`,
  );
}

async function opensAtARelease(mode: LockMode, t: ContractFixture): Promise<void> {
  const grant = await t.granted(t.claim(mode));
  assert.equal(await t.backend.release(grant), 'released');
  const next = t.rival(mode);
  await t.granted(next);
  await t.backend.abandon(next);
  await t.granted(t.rival(mode));
}

async function countsFromTheLastRenewal(mode: LockMode, t: ContractFixture): Promise<void> {
  const grant = await t.granted(t.claim(mode, { ttlMs: LONG_TTL_MS }));
  const shorter: Grant = { ...grant, claim: { ...grant.claim, ttlMs: t.shortTtlMs } };
  const startMs = t.clock.now();
  assert.deepEqual(await t.backend.renew([shorter]), ['renewed']);
  const { expiresInMs = NaN } = (await t.snapshot()).holders[0] ?? {};
  assert(expiresInMs <= t.shortTtlMs, 'the remaining lease must not include the lock delay');
  await t.drive(t.acquire(t.rival(mode, { queue: true })), 'the end of the lock delay');
  assert(t.clock.now() - startMs >= t.shortTtlMs + t.lockDelayMs - ROUNDING_MS);
}

async function rejectsExpiredHolder(mode: LockMode, t: ContractFixture): Promise<void> {
  const dead = await t.granted(t.claim(mode, { ttlMs: t.shortTtlMs }));
  await t.expireLeaseOnly();
  assert.deepEqual(await t.backend.renew([dead]), ['gone'], 'an expired holder must not be able to renew');
  assert.equal(await t.backend.release(dead), 'gone', 'an expired holder must not be able to release');
  expectPlace(await t.backend.claim(dead.claim));
  await t.backend.abandon(dead.claim);
  await t.busy(t.rival(mode));
  await t.backend.evict(t.key);
}

async function isEvicted(mode: LockMode, t: ContractFixture): Promise<void> {
  await t.granted(t.claim(mode, { ttlMs: t.shortTtlMs }));
  await t.expireLeaseOnly();
  assert.equal(await t.backend.evict(t.key), true);
  await t.granted(t.rival(mode));
}

async function isInspectable(mode: LockMode, t: ContractFixture): Promise<void> {
  const { claim, fence } = await t.granted(t.claim(mode, { ttlMs: t.shortTtlMs }));
  assert.equal(
    (await t.snapshot()).holders[0]?.state,
    undefined,
    'the state of a live holder must be undefined',
  );
  await t.expireLeaseOnly();
  const { holders, mode: seen } = await t.snapshot();
  const { expiresInMs = NaN, ...holder } = holders[0] ?? {};
  assert.equal(seen, mode);
  assert.deepEqual(holder, { owner: claim.owner, take: claim.take, fence, state: 'delayed' });
  assert(
    expiresInMs > 0 && expiresInMs <= maxDelayMs(t),
    `expiresInMs must be within the lock delay, but is ${expiresInMs}`,
  );
  await t.wait(t.lockDelayMs + ROUNDING_MS);
  assert.equal(await t.backend.inspect(t.key), null);
}

async function keepsWritersOut(t: ContractFixture): Promise<void> {
  await t.granted(t.claim('shared', { ttlMs: t.shortTtlMs }));
  await t.expireLeaseOnly();
  const reader = await t.granted(t.claim('shared'));
  await t.backend.release(reader);
  await t.busy(t.claim());
  await t.backend.evict(t.key);
}

async function keepsAShare(t: ContractFixture): Promise<void> {
  await t.granted(t.claim('permits', { take: 2, of: 3, ttlMs: t.shortTtlMs }));
  await t.expireLeaseOnly();
  await t.granted(t.claim('permits', { take: 1, of: 3 }));
  await t.busy(t.claim('permits', { take: 1, of: 3 }));
  await t.backend.evict(t.key);
}

async function doesNotFollowALinger(mode: LockMode, t: ContractFixture): Promise<void> {
  const grant = await t.granted(t.claim(mode));
  const startMs = t.clock.now();
  assert.equal(await t.backend.release(grant, t.shortTtlMs), 'released');
  assert.equal((await t.snapshot()).holders[0]?.state, 'lingering');
  await t.wait(t.shortTtlMs + ROUNDING_MS);
  await t.granted(t.rival(mode));
  assert(t.clock.now() - startMs >= t.shortTtlMs - ROUNDING_MS);
}

async function keepsWaitQueue(t: ContractFixture): Promise<void> {
  const startMs = t.clock.now();
  const dead = await t.granted(t.claim('exclusive', { ttlMs: t.shortTtlMs }));
  const first = t.waitFor(await t.queued());
  const second = t.waitFor(await t.queued());
  const winner = await t.drive(first, 'the grant to the first waiter');
  assert(t.clock.now() - startMs >= t.shortTtlMs + t.lockDelayMs - ROUNDING_MS);
  await t.backend.release(winner);
  const next = await t.drive(second, 'the grant to the second waiter');
  t.assertInvariant(
    winner.fence > dead.fence && next.fence > winner.fence,
    'fencing tokens must increase across a lock delay',
  );
}

export const lockDelay = casesRequiring('the lock delay', { delayed: true }, [
  {
    id: 'delay-closes',
    title: 'blocks a key after its lease expires and reports the remaining delay',
    runIn: blocksAfterExpiry,
  },
  {
    id: 'delay-release',
    title: 'frees a key immediately when it is released or abandoned',
    runIn: opensAtARelease,
  },
  {
    id: 'delay-renewal',
    title: 'counts the delay from the end of the last renewed lease',
    runIn: countsFromTheLastRenewal,
  },
  {
    id: 'delay-owner',
    title: 'does not let an expired holder renew, release or reacquire during the delay',
    runIn: rejectsExpiredHolder,
  },
  {
    id: 'delay-evict',
    title: 'ends the delay on eviction',
    runIn: isEvicted,
  },
  {
    id: 'delay-inspect',
    title: 'reports a delayed key with its last holder and the remaining delay',
    runIn: isInspectable,
  },
  {
    id: 'delay-linger',
    title: 'adds no delay to a linger period',
    runIn: doesNotFollowALinger,
  },
  {
    id: 'delay-readers',
    title: 'admits readers but not writers during the delay of an expired reader',
    modes: ['shared', 'exclusive'],
    run: keepsWritersOut,
  },
  {
    id: 'delay-permits',
    title: 'blocks only the permits of the expired holder',
    modes: ['permits'],
    run: keepsAShare,
  },
  {
    id: 'delay-line',
    title: 'serves the wait queue in order after a delay, with higher fencing tokens',
    wakeUp: ['queue'],
    run: keepsWaitQueue,
  },
]);
