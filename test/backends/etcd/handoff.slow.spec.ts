import { afterAll, afterEach, beforeAll, describe, expect, it, jest } from '@jest/globals';
import { etcd } from 'nestjs-interlock/etcd';
import { QueueWatch } from '../../../lib/backends/etcd/queue-watch.js';
import { ClaimState } from '../../../lib/backends/etcd/claim-state.js';
import { Locks } from '../../../lib/core/locks.js';
import {
  isGrant,
  type Claim,
  type Grant,
  type LockBackend,
  type PendingClaim,
} from '../../../lib/spi/lock-backend.js';
import { isEpochChange, isClaim } from '../../support/network/etcd-protocol.js';
import { EtcdServer } from '../../support/servers/etcd-server.js';
import { EtcdFixture } from '../../support/backends/etcd-fixture.js';
import { failureOf } from '../../support/apps/guarded-app.js';
import { until } from '../../support/until.js';
import { stopClock } from './interception.js';

let server: EtcdServer;
beforeAll(async () => {
  server = await EtcdServer.start();
});
afterEach(() => void jest.restoreAllMocks());
afterAll(() => server.stop());

function granted(answer: Grant | PendingClaim | undefined): Grant {
  if (answer && isGrant(answer)) return answer;
  throw new Error(`it has to wait: ${JSON.stringify(answer?.busy)}`);
}

/** A waiter's queue entry and its wake-up. */
async function waiting(
  backend: LockBackend,
  claim: Claim,
): Promise<{ place: PendingClaim; hint: Promise<void> }> {
  const place = await backend.claim(claim);
  if (isGrant(place)) throw new Error(`it was granted ${place.fence}`);
  return { place, hint: hintOf(place) };
}

function hintOf(place: PendingClaim): Promise<void> {
  return new Promise((resolve) => {
    place.onHint(resolve);
  });
}

describe('a lock with a local waiter', () => {
  it('is released and acquired in one transaction', async () => {
    await using fixture = new EtcdFixture(server);
    const { backend, proxy } = await fixture.client();
    const first = granted(await backend.claim(fixture.claim({ queue: true })));
    const before = proxy.commands;
    const released = backend.release(first, 0, true);
    const second = granted(await backend.claim(fixture.claim({ queue: true })));
    expect(await released).toBe('released');
    expect(proxy.commands - before).toBe(1);
    expect(second.fence).toBeGreaterThan(first.fence);
    expect(await fixture.owners()).toEqual([second.claim.owner]);
  });

  it('goes to an earlier waiter of another process', async () => {
    await using fixture = new EtcdFixture(server);
    const { backend } = await fixture.client();
    const other = await fixture.client();
    const first = granted(await backend.claim(fixture.claim({ queue: true })));
    const { place, hint } = await waiting(other.backend, fixture.claim({ queue: true }));
    const released = backend.release(first, 0, true);
    const next = await waiting(backend, fixture.claim({ queue: true }));
    expect(await released).toBe('released');
    await hint;
    await other.backend.release(granted(await place.retry()));
    await next.hint;
    granted(await next.place.retry());
  });

  it('is released even if another process has adopted it', async () => {
    await using fixture = new EtcdFixture(server);
    const { backend } = await fixture.client();
    const other = await fixture.client();
    const first = granted(await backend.claim(fixture.claim({ queue: true })));
    expect(await other.backend.renew([first])).toEqual(['renewed']);
    const released = backend.release(first, 0, true);
    const claim = fixture.claim({ queue: true });
    const answer = await backend.claim(claim);
    expect(await released).toBe('released');
    if (isGrant(answer)) return;
    await hintOf(answer);
    granted(await answer.retry());
  });

  it('is released separately if a delayed claim may still arrive, which then has no effect', async () => {
    await using fixture = new EtcdFixture(server);
    const { backend, proxy } = await fixture.client();
    const claim = fixture.claim({ queue: true });
    const { arrived } = proxy.loseReply(isClaim);
    const lost = failureOf(backend.claim(claim));
    await arrived;
    await lost;
    const first = granted(await backend.claim(claim));
    const change = proxy.holdReply(isEpochChange);
    const released = backend.release(first, 0, true);
    const next = backend.claim(fixture.claim({ queue: true }));
    await change.arrived;
    change.release();
    expect(await released).toBe('released');
    await next;
    expect(await fixture.entries()).toHaveLength(1);
  });

  it('has one holder when the combined response is lost and both operations are retried', async () => {
    await using fixture = new EtcdFixture(server);
    const { backend, proxy } = await fixture.client();
    const first = granted(await backend.claim(fixture.claim({ queue: true })));
    const { arrived } = proxy.loseReply(isClaim);
    const released = failureOf(backend.release(first, 0, true));
    const claim = fixture.claim({ queue: true });
    const claimed = failureOf(backend.claim(claim));
    await arrived;
    expect(await released).toMatchObject({ name: 'BackendError', certainty: 'unknown' });
    expect(await claimed).toMatchObject({ name: 'BackendError', certainty: 'unknown' });
    await backend.release(first);
    const second = granted(await backend.claim(claim));
    expect(await backend.renew([second])).toEqual(['renewed']);
    expect(await fixture.owners()).toEqual([claim.owner]);
  });
});

describe('a waiter in a short queue', () => {
  it('acquires without a request when its last predecessor leaves', async () => {
    await using fixture = new EtcdFixture(server);
    const holder = await fixture.client();
    const waiter = await fixture.client();
    const first = granted(await holder.backend.claim(fixture.claim()));
    // A stopped clock keeps the waiter queued without heartbeats.
    stopClock(fixture.clock);
    const begins = jest.spyOn(QueueWatch.prototype, 'onBegin').mock.calls;
    const reads = jest.spyOn(ClaimState.prototype, 'refresh').mock.results;
    const { place, hint } = await waiting(waiter.backend, fixture.claim({ queue: true }));
    // Any write before the watch starts makes the waiter read the queue again.
    await until(() => begins.length > 0, 'the watch starts');
    await Promise.all(reads.map(({ value }) => value));
    const before = waiter.proxy.commands;
    await holder.backend.release(first);
    await hint;
    const second = granted(place.takeOver!());
    expect(waiter.proxy.commands).toBe(before);
    expect(second.fence).toBeGreaterThan(first.fence);
    expect(await waiter.backend.renew([second])).toEqual(['renewed']);
  });

  it('does not acquire if its own entry was deleted with its predecessors', async () => {
    await using fixture = new EtcdFixture(server);
    const holder = await fixture.client();
    const waiter = await fixture.client();
    granted(await holder.backend.claim(fixture.claim()));
    const claim = fixture.claim({ queue: true });
    const { place, hint } = await waiting(waiter.backend, claim);
    await server.ctl('del', '--prefix', `interlock/${fixture.key}/`);
    await hint;
    expect(place.takeOver!()).toBeUndefined();
    granted(await place.retry());
    expect(await fixture.owners()).toEqual([claim.owner]);
  });
});

it('callers in several processes acquire one at a time, with increasing fencing tokens', async () => {
  const settings = { prefix: 'crowd', wait: '30s' } as const;
  const processes = Array.from({ length: 10 }, () => new Locks(etcd(server.url), settings));
  const fences: bigint[] = [];
  let inside = 0;
  await Promise.all(
    processes.flatMap((locks) =>
      Array.from({ length: 10 }, () =>
        locks.using('k', async ({ fence }) => {
          expect(++inside).toBe(1);
          fences.push(fence);
          await Promise.resolve();
          inside--;
        }),
      ),
    ),
  );
  expect(fences).toEqual([...fences].sort((a, b) => (a < b ? -1 : 1)));
  expect(new Set(fences).size).toBe(100);
  await Promise.all(processes.map((locks) => locks.stop()));
});
