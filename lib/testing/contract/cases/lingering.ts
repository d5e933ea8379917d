/** Contract cases for the linger period, which keeps a key blocked after its release. */
import assert from 'node:assert/strict';
import type { LockMode } from '../../../spi/lock-backend.js';
import { cases } from '../contract-case.js';
import { LONG_TTL_MS, type ContractFixture } from '../contract-fixture.js';

async function keepsTheKeyBusy(mode: LockMode, t: ContractFixture): Promise<void> {
  const grant = await t.granted(t.claim(mode));
  assert.equal(await t.backend.release(grant, LONG_TTL_MS), 'released');
  await t.busy(t.rival(mode));
  await t.backend.evict(t.key);
  await t.granted(t.rival(mode));
}

async function endsByItself(mode: LockMode, t: ContractFixture): Promise<void> {
  const grant = await t.granted(t.claim(mode));
  const releasedAtMs = t.clock.now();
  assert.equal(await t.backend.release(grant, t.shortTtlMs), 'released');
  const next = t.acquire(t.rival(mode, { queue: true }));
  await t.drive(next, 'the end of the linger period', 10_000);
  assert(
    t.clock.now() >= releasedAtMs + t.shortTtlMs - 5,
    'the key must not be granted before the linger period ends',
  );
}

async function cannotBeRenewed(t: ContractFixture): Promise<void> {
  const grant = await t.granted(t.claim());
  await t.backend.release(grant, t.shortTtlMs);
  assert.deepEqual(
    await t.backend.renew([grant]),
    ['gone'],
    'the former holder must not be able to renew a lingering key',
  );
  assert(['released', 'gone'].includes(await t.backend.release(grant, t.shortTtlMs)));
  await t.expire();
  await t.expectFree();
}

async function survivesARepeatedRelease(t: ContractFixture): Promise<void> {
  const grant = await t.granted(t.claim());
  await t.backend.release(grant, LONG_TTL_MS);
  await t.backend.release(grant, LONG_TTL_MS);
  await t.busy(t.claim());
  await t.backend.evict(t.key);
}

async function shortensALease(t: ContractFixture): Promise<void> {
  const grant = await t.granted(t.claim('exclusive', { ttlMs: LONG_TTL_MS }));
  await t.backend.release(grant, t.shortTtlMs);
  await t.expire();
  assert.equal(await t.backend.inspect(t.key), null);
  await t.expectFree();
}

async function outlastsTheLease(mode: LockMode, t: ContractFixture): Promise<void> {
  const grant = await t.granted(t.claim(mode, { ttlMs: t.shortTtlMs }));
  assert.equal(await t.backend.release(grant, LONG_TTL_MS), 'released');
  await t.expire();
  await t.busy(t.rival(mode));
  await t.backend.evict(t.key);
}

async function keepsWaitQueue(t: ContractFixture): Promise<void> {
  const grant = await t.granted(t.claim());
  const first = t.waitFor(await t.queued());
  const second = t.waitFor(await t.queued());
  await t.backend.release(grant, t.shortTtlMs);
  const winner = await t.drive(first, 'the grant to the first waiter', 10_000);
  await t.backend.release(winner);
  const next = await t.drive(second, 'the grant to the second waiter', 10_000);
  t.assertInvariant(
    winner.fence > grant.fence && next.fence > winner.fence,
    'fencing tokens must increase after a lingering lock',
  );
}

export const lingering = cases('lingering', [
  {
    id: 'linger',
    title: 'keeps a key released with a linger period busy until it is evicted',
    runIn: keepsTheKeyBusy,
  },
  { id: 'linger-ends', title: 'frees a key when its linger period ends', runIn: endsByItself },
  { id: 'linger-owner', title: 'does not renew a lingering key', run: cannotBeRenewed },
  {
    id: 'linger-again',
    title: 'keeps lingering when the release is repeated',
    run: survivesARepeatedRelease,
  },
  { id: 'linger-shortens', title: 'supports a linger period shorter than the TTL', run: shortensALease },
  {
    id: 'linger-outlasts',
    title: 'supports a linger period longer than the TTL',
    runIn: outlastsTheLease,
  },
  {
    id: 'linger-line',
    title: 'serves the wait queue after a linger period',
    wakeUp: ['queue'],
    run: keepsWaitQueue,
  },
]);
