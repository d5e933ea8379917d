import { afterEach, describe, expect, it, jest } from '@jest/globals';
import { etcd } from '../../../lib/backends/etcd/index.js';
import { QueueWatch } from '../../../lib/backends/etcd/queue-watch.js';
import { Locks } from '../../../lib/core/locks.js';
import { isGrant, type LockBackend } from '../../../lib/spi/lock-backend.js';
import { isClaim } from '../../support/network/etcd-protocol.js';
import { EtcdServer } from '../../support/servers/etcd-server.js';
import { EtcdFixture } from '../../support/backends/etcd-fixture.js';
import { busy, failureOf, granted, listenTo } from '../../support/backends/redis-fixture.js';
import { until } from '../../support/until.js';
import { stopClock } from './interception.js';

afterEach(() => void jest.restoreAllMocks());

const eventually = (reached: () => boolean | Promise<boolean>, what: string): Promise<void> =>
  until(reached, what, 20_000, 50);

/** Acquires and releases the lock, retrying failures as the core does. */
async function lockOnce(fixture: EtcdFixture, backend: LockBackend, key = fixture.key): Promise<void> {
  const claim = fixture.claim({ key });
  await eventually(() => backend.claim(claim).then(isGrant, () => false), 'the lock is granted');
  await backend.release(await granted(backend, claim));
}

describe('after a restore from backup', () => {
  it('a released lock expires although its lease lives on, and a held lock is kept', async () => {
    await using server = await EtcdServer.start();
    await using fixture = new EtcdFixture(server);
    const { backend } = await fixture.client();
    const kept = await granted(backend, fixture.claim({ key: 'fixture:kept', ttlMs: 50_000 }));
    const released = await granted(backend, fixture.claim({ ttlMs: 2_000 }));
    await server.saveSnapshot();
    await backend.release(released);
    await server.restoreSnapshot();
    await lockOnce(fixture, backend);
    expect(await backend.renew([kept])).toEqual(['renewed']);
  });

  it('a process with a newer auth token and epoch key acquires locks, and its holders are notified', async () => {
    await using server = await EtcdServer.start('--bcrypt-cost=4');
    await using fixture = new EtcdFixture(server);
    const early = await fixture.client();
    // The token carries a Raft index that the restored server will not reach.
    for (let nth = 0; nth < 20; nth++) await lockOnce(fixture, early.backend);
    await early.backend.stop();
    const { backend, proxy, doubts } = await fixture.client(await server.enableAuth());
    await server.saveSnapshot();
    const abandoned = fixture.claim();
    proxy.loseReply(isClaim);
    await failureOf(backend.claim(abandoned));
    await backend.abandon(abandoned);
    const lost = await granted(backend, fixture.claim({ ttlMs: 3_600_000 }));
    await server.kill();
    doubts.length = 0;
    await server.restoreSnapshot();
    await eventually(() => doubts.includes(undefined), 'revalidation is requested');
    expect(await backend.renew([lost])).toEqual(['gone']);
    await lockOnce(fixture, backend);
  });

  it('a waiter whose entry is not in the backup gets no lock from the release of its predecessor', async () => {
    await using server = await EtcdServer.start();
    await using fixture = new EtcdFixture(server);
    const [holder, waiter] = [await fixture.client(), await fixture.client()];
    const grant = await granted(holder.backend, fixture.claim({ ttlMs: 50_000 }));
    await server.saveSnapshot();
    // A stopped clock keeps the waiter queued without heartbeats, which would reveal the loss.
    stopClock(fixture.clock);
    const begins = jest.spyOn(QueueWatch.prototype, 'onBegin').mock.calls;
    const place = await busy(waiter.backend, fixture.claim({ queue: true, ttlMs: 50_000 }));
    const heard = listenTo(place);
    await eventually(() => begins.length > 0, 'the watch starts');
    await server.restoreSnapshot();
    await eventually(() => begins.length > 1, 'the watch restarts');
    await lockOnce(fixture, holder.backend, 'fixture:other');
    await holder.backend.release(grant);
    await eventually(() => heard.hints > 0, 'the waiter is woken');
    expect(place.takeOver!() !== undefined).toBe(false);
    expect(isGrant(await place.retry())).toBe(true);
  });
});

it('after a wipe, locks work both before and after authentication is enabled again', async () => {
  await using server = await EtcdServer.start('--bcrypt-cost=4');
  await using fixture = new EtcdFixture(server);
  const { backend, doubts } = await fixture.client(await server.enableAuth());
  const lost = await granted(backend, fixture.claim());
  await server.restartEmpty();
  await eventually(() => doubts.includes(undefined), 'revalidation is requested');
  await lockOnce(fixture, backend);
  expect(await backend.renew([lost])).toEqual(['gone']);
  await server.enableAuth();
  await lockOnce(fixture, backend);
});

it('after a wipe, an idle holder is aborted and the decrease of fencing tokens is logged', async () => {
  await using server = await EtcdServer.start();
  const locks = new Locks(etcd(server.url), { prefix: 'app' });
  const errors: Error[] = [];
  locks.events$.subscribe((event) => {
    if (event.type === 'backend-error') errors.push(event.error);
  });
  try {
    const lease = await locks.acquire('k', { ttl: '1h' });
    await server.restartEmpty();
    await eventually(() => lease.signal.aborted, 'the holder is aborted');
    expect(errors.filter(({ message }) => message.includes('fencing tokens went backwards'))).toHaveLength(1);
  } finally {
    await locks.stop();
  }
});
