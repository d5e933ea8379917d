/** Contract cases for semaphores. */
import assert from 'node:assert/strict';
import type { Claim } from '../../../spi/lock-backend.js';
import { casesRequiring } from '../contract-case.js';
import { expectGrant, expectPlace } from '../expectations.js';
import type { ContractFixture } from '../contract-fixture.js';

function take(t: ContractFixture, permits: number, of: number, given: Partial<Claim> = {}): Claim {
  return t.claim('permits', { take: permits, of, ...given });
}

async function enforcesLimit(t: ContractFixture): Promise<void> {
  const grants = [];
  for (let n = 0; n < 3; n++) grants.push(await t.granted(take(t, 1, 3)));
  await t.busy(take(t, 1, 3));
  await t.backend.release(grants[1] ?? assert.fail());
  await t.granted(take(t, 1, 3));
  await t.busy(take(t, 1, 3));
  const { holders, of } = await t.snapshot();
  assert.deepEqual([holders.length, of], [3, 3]);
}

async function sumsWhatIsTaken(t: ContractFixture): Promise<void> {
  const three = await t.granted(take(t, 3, 5));
  await t.busy(take(t, 3, 5));
  const { holders } = await t.snapshot();
  assert.deepEqual(
    holders.map((holder) => holder.take),
    [3],
    'a refused request must not consume permits',
  );
  const two = await t.granted(take(t, 2, 5));
  await t.busy(take(t, 1, 5));
  await t.backend.release(three);
  await t.granted(take(t, 3, 5));
  await t.backend.release(two);
}

async function smallestNumberCounts(t: ContractFixture): Promise<void> {
  const small = await t.granted(take(t, 2, 3));
  await t.busy(take(t, 2, 10));
  await t.granted(take(t, 1, 10));
  assert.equal((await t.snapshot()).of, 3);
  await t.busy(take(t, 1, 10));
  await t.backend.release(small);
  await t.granted(take(t, 8, 10));
  assert.equal((await t.snapshot()).of, 10);
  await t.busy(take(t, 1, 3));
}

async function largeRequestsAreNotStarved(t: ContractFixture): Promise<void> {
  const first = await t.granted(take(t, 1, 3));
  const second = await t.granted(take(t, 1, 3));
  const large = await t.queued('permits', { take: 3, of: 3 });
  await t.busy(take(t, 1, 3));
  const small = await t.queued('permits', { take: 1, of: 3 });
  await t.backend.release(first);
  expectPlace(await small.retry());
  expectPlace(await large.retry());
  await t.backend.release(second);
  expectPlace(await small.retry());
  await t.backend.release(expectGrant(await large.retry()));
  expectGrant(await small.retry());
}

async function wakesAllWhoFit(t: ContractFixture): Promise<void> {
  const all = await t.granted(take(t, 4, 4));
  const places = [];
  for (const permits of [1, 2, 2, 1]) {
    const place = await t.queued('permits', { take: permits, of: 4 });
    places.push({ place, hints: t.listen(place) });
  }
  await t.backend.release(all);
  const [first, second, third, fourth] = places;
  assert(first && second && third && fourth);
  await t.hinted(first.hints, 'the first waiter');
  expectGrant(await first.place.retry());
  await t.hinted(second.hints, 'the second waiter, whose permits are also available');
  expectGrant(await second.place.retry());
  await t.quiet();
  assert.deepEqual(
    [third.hints.count, fourth.hints.count],
    [0, 0],
    'a waiter that lacks permits, and those behind it, must not be notified',
  );
  expectPlace(await third.place.retry());
  expectPlace(await fourth.place.retry());
}

async function returnAtExpiry(t: ContractFixture): Promise<void> {
  await t.granted(take(t, 2, 3, { ttlMs: t.shortTtlMs }));
  const alive = await t.granted(take(t, 1, 3));
  await t.busy(take(t, 1, 3));
  await t.expire();
  await t.granted(take(t, 2, 3));
  await t.busy(take(t, 1, 3));
  assert.deepEqual(await t.backend.renew([alive]), ['renewed']);
}

async function enforcesLimitUnderContention(t: ContractFixture): Promise<void> {
  const backends = [t.backend, (await t.connect()).backend];
  let inside = 0;
  let most = 0;
  const contend = async (n: number): Promise<void> => {
    const permits = (n % 3) + 1;
    const backend = backends[n % 2] ?? t.backend;
    const grant = await t.acquire(take(t, permits, 5, { queue: true }), backend);
    inside += permits;
    most = Math.max(most, inside);
    // Longer until an overlap is seen, because a slow server spaces its grants.
    await t.sleep(most > 3 ? 2 : 50);
    inside -= permits;
    await backend.release(grant);
  };
  await t.drive(Promise.all(Array.from({ length: 60 }, (_, n) => contend(n))), '60 acquisitions');
  t.assertInvariant(most <= 5, `at most 5 permits may be held at once, but ${most} were`);
  assert(most > 3, 'several holders must hold permits concurrently');
}

async function singlePermitIsExclusive(t: ContractFixture): Promise<void> {
  const grant = await t.granted(take(t, 1, 1));
  await t.busy(take(t, 1, 1));
  await t.backend.release(grant);
  await t.granted(take(t, 1, 1));
}

export const permits = casesRequiring('permits', { modes: ['permits'] }, [
  {
    id: 'permits-alone',
    title: 'treats a semaphore with one permit as exclusive',
    run: singlePermitIsExclusive,
  },
  {
    id: 'permits-maximum',
    title: 'never grants more permits than the limit',
    run: enforcesLimit,
  },
  {
    id: 'permits-weighted',
    title: 'grants a weighted request in full or not at all',
    run: sumsWhatIsTaken,
  },
  {
    id: 'permits-smallest',
    title: 'applies the smallest permit limit among the holders',
    run: smallestNumberCounts,
  },
  {
    id: 'permits-large',
    title: 'does not let small requests starve a large one',
    wakeUp: ['queue'],
    run: largeRequestsAreNotStarved,
  },
  {
    id: 'permits-woken',
    title: 'wakes, in order, the waiters whose permits are available',
    wakeUp: ['queue'],
    run: wakesAllWhoFit,
  },
  {
    id: 'permits-expiry',
    title: 'reclaims the permits of a crashed holder at expiry',
    run: returnAtExpiry,
  },
  {
    id: 'permits-contended',
    title: 'stays within the permit limit under contention',
    run: enforcesLimitUnderContention,
  },
]);
