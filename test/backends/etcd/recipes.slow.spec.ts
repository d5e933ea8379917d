import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { etcd } from 'nestjs-interlock/etcd';
import { Locks } from '../../../lib/core/locks.js';
import {
  isGrant,
  type Claim,
  type Grant,
  type LockBackend,
  type PendingClaim,
  type RenewOutcome,
} from '../../../lib/spi/lock-backend.js';
import { isEpochChange, isClaim, isRelease } from '../../support/network/etcd-protocol.js';
import { EtcdServer } from '../../support/servers/etcd-server.js';
import { EtcdFixture } from '../../support/backends/etcd-fixture.js';
import { failureOf } from '../../support/apps/guarded-app.js';
import { beforeExpiry } from '../../support/before-expiry.js';
import { until } from '../../support/until.js';

/** How long a queue entry lives without a heartbeat. */
const ENTRY_TTL_MS = 1_000;

let server: EtcdServer;
beforeAll(async () => {
  server = await EtcdServer.start();
});
afterAll(() => server.stop());

function granted(answer: Grant | PendingClaim): Grant {
  if (isGrant(answer)) return answer;
  throw new Error(`it has to wait: ${JSON.stringify(answer.busy)}`);
}

function waiting(answer: Grant | PendingClaim): PendingClaim {
  if (isGrant(answer)) throw new Error(`it was granted ${answer.fence}`);
  return answer;
}

/** Sends heartbeats until notified, because an entry is dropped after a second without one. */
async function called(backend: LockBackend, claim: Claim): Promise<void> {
  await until(
    async () => (await backend.heartbeatWaiters!([claim]).catch(() => []))[0] === true,
    'a hint',
    undefined,
    50,
  );
}

async function renewed(backend: LockBackend, grant: Grant): Promise<RenewOutcome | undefined> {
  const [outcome] = await backend.renew([grant]).catch(() => []);
  return outcome;
}

describe('a lost response', () => {
  it('to a claim leaves one entry, with which the retry acquires', async () => {
    await using fixture = new EtcdFixture(server);
    const { backend, proxy } = await fixture.client();
    const claim = fixture.claim();
    const { arrived } = proxy.loseReply(isClaim);
    await beforeExpiry(ENTRY_TTL_MS, async () => {
      const lost = failureOf(backend.claim(claim));
      await arrived;
      expect(await lost).toMatchObject({ name: 'BackendError', certainty: 'unknown' });
      const entries = await fixture.entries();
      expect(entries).toHaveLength(1);
      granted(await backend.claim(claim));
      expect(await fixture.entries()).toEqual(entries);
    });
  });

  it('to a claim that is retried during the removal of its old entry yields a lasting lock', async () => {
    await using fixture = new EtcdFixture(server);
    const { backend, proxy } = await fixture.client();
    const claim = fixture.claim();
    const { arrived: made } = proxy.loseReply(isClaim);
    const lost = failureOf(backend.claim(claim));
    await made;
    await lost;
    // After the waiter timeout, but before the removal.
    const removal = proxy.holdReply(isEpochChange);
    await removal.arrived;
    expect(await fixture.entries()).toHaveLength(1);
    const repeated = backend.claim(claim);
    removal.release();
    expect(await renewed(backend, granted(await repeated))).toBe('renewed');
    expect(await fixture.entries()).toHaveLength(1);
  });

  it('to a release does not affect the next holder when the release is retried', async () => {
    await using fixture = new EtcdFixture(server);
    const { backend, proxy } = await fixture.client();
    const grant = granted(await backend.claim(fixture.claim()));
    const { arrived } = proxy.loseReply(isRelease);
    const lost = failureOf(backend.release(grant));
    await arrived;
    expect(await lost).toMatchObject({ certainty: 'unknown' });
    const next = granted(await backend.claim(fixture.claim()));
    await backend.release(grant);
    expect(await renewed(backend, next)).toBe('renewed');
  });

  it('leaves no entry if the claim arrives after it was abandoned', async () => {
    await using fixture = new EtcdFixture(server);
    const { backend, proxy } = await fixture.client();
    const other = await fixture.client();
    const claim = fixture.claim();
    // Delayed until the sender has abandoned it over another connection.
    proxy.latencyMs = 400;
    const late = failureOf(backend.claim(claim));
    await backend.abandon(claim);
    await late;
    proxy.latencyMs = 0;
    expect(await fixture.entries()).toEqual([]);
    granted(await other.backend.claim(fixture.claim()));
  });
});

describe('a waiter', () => {
  it('is notified when its lease is revoked, and gets no lock from it', async () => {
    await using fixture = new EtcdFixture(server);
    const holder = await fixture.client();
    const waiter = await fixture.client();
    const grant = granted(await holder.backend.claim(fixture.claim()));
    const [held] = await fixture.leases();
    const claim = fixture.claim({ queue: true });
    waiting(await waiter.backend.claim(claim));
    const lease = (await fixture.leases()).find((id) => id !== held);
    await server.ctl('lease', 'revoke', lease!);
    await called(waiter.backend, claim);
    waiting(await waiter.backend.claim(claim));
    expect(await renewed(holder.backend, grant)).toBe('renewed');
    await holder.backend.release(grant);
    await until(async () => isGrant(await waiter.backend.claim(claim)), 'its turn');
  });

  it('acquires after a compaction during a disconnection', async () => {
    await using fixture = new EtcdFixture(server);
    const holder = await fixture.client();
    const waiter = await fixture.client();
    const grant = granted(await holder.backend.claim(fixture.claim()));
    const claim = fixture.claim({ queue: true });
    waiting(await waiter.backend.claim(claim));
    await waiter.proxy.refuse();
    await holder.backend.release(grant);
    await server.ctl('put', 'something', 'else');
    await server.compact();
    await waiter.proxy.accept();
    await called(waiter.backend, claim);
    await until(async () => await waiter.backend.claim(claim).then(isGrant, () => false), 'its turn');
  });

  it('acquires although its watch event was lost', async () => {
    await using fixture = new EtcdFixture(server);
    const holder = await fixture.client();
    const waiter = await fixture.client();
    const grant = granted(await holder.backend.claim(fixture.claim()));
    const claim = fixture.claim({ queue: true });
    const place = waiting(await waiter.backend.claim(claim));
    waiter.proxy.dropsNotifications = true;
    await holder.backend.release(grant);
    // Waiters send three heartbeats per second, and the first must detect the release.
    expect(await waiter.backend.heartbeatWaiters!([claim])).toEqual([true]);
    granted(await place.retry());
    await until(() => waiter.proxy.droppedNotifications > 0, 'the event that does not come');
  });

  it('does not acquire when an earlier waiter leaves but the holder stays', async () => {
    await using fixture = new EtcdFixture(server);
    const { backend } = await fixture.client();
    const grant = granted(await backend.claim(fixture.claim()));
    const middle = fixture.claim({ queue: true });
    waiting(await backend.claim(middle));
    const last = waiting(await backend.claim(fixture.claim({ queue: true })));
    await backend.abandon(middle);
    waiting(await last.retry());
    await backend.release(grant);
    granted(await last.retry());
  });

  it('is not blocked by a key that extends its own with a slash', async () => {
    await using fixture = new EtcdFixture(server);
    const { backend } = await fixture.client();
    granted(await backend.claim(fixture.claim({ key: `${fixture.key}/b` })));
    granted(await backend.claim(fixture.claim()));
  });
});

describe('a holder', () => {
  it('is notified before its TTL expires when the server is unresponsive', async () => {
    await using fixture = new EtcdFixture(server);
    const wire = await fixture.proxy();
    const settings = { prefix: 'silent', ttl: '1500ms' } as const;
    const cutOff = new Locks(etcd(`http://127.0.0.1:${wire.port}`), settings);
    const other = new Locks(etcd(server.url), settings);
    const lease = await cutOff.acquire('k');
    wire.pause();
    const next = await other.acquire('k', { wait: '20s' });
    expect(lease.signal.aborted).toBe(true);
    expect(next.fence).toBeGreaterThan(lease.fence);
    wire.resume();
    await next.release();
    await Promise.all([cutOff.stop(), other.stop()]);
  });

  it('is notified when its entry is deleted manually, although its lease is renewed', async () => {
    const locks = new Locks(etcd(server.url), { prefix: 'by-hand', ttl: '1500ms' });
    const lease = await locks.acquire('k');
    await server.ctl('del', '--prefix', 'interlock/by-hand:k/');
    await until(() => lease.signal.aborted, 'the loss');
    expect(lease.signal.reason).toMatchObject({ reason: 'gone' });
    await locks.stop();
  });

  it.each([1_000, 2_500, 20_000, 90_000])(
    'with a TTL of %i ms gets a lease at most 3 s longer, even alongside a longer lock',
    async (ttlMs) => {
      await using fixture = new EtcdFixture(server);
      const { backend } = await fixture.client();
      granted(await backend.claim(fixture.claim({ key: `${fixture.key}:longer`, ttlMs: 1.4 * ttlMs })));
      granted(await backend.claim(fixture.claim({ ttlMs })));
      const [lease = ''] = await fixture.leases();
      const text = await server.ctl('lease', 'timetolive', lease);
      const seconds = Number(/granted with TTL\((\d+)s\)/.exec(text)?.[1]);
      expect(seconds * 1_000).toBeGreaterThanOrEqual(ttlMs);
      expect(seconds * 1_000).toBeLessThanOrEqual(ttlMs + 3_000);
    },
  );
});

describe('a prefix shared with other clients', () => {
  it('gives mutual exclusion with etcdctl lock', async () => {
    await using fixture = new EtcdFixture(server);
    const { backend } = await fixture.client();
    const grant = granted(await backend.claim(fixture.claim()));
    const line = `interlock/${fixture.key}`;
    let isOver = false;
    const theirs = server.ctl('lock', line, 'sleep', '0.5').then(() => (isOver = true));
    await until(async () => (await fixture.entries()).length === 2, 'their place in the line');
    const place = waiting(await backend.claim(fixture.claim({ queue: true })));
    await backend.release(grant);
    const { busy } = waiting(await place.retry());
    expect(busy.holder).toMatch(/^[0-9a-f]+$/);
    expect(isOver).toBe(false);
    await theirs;
    await until(async () => isGrant(await place.retry()), 'our turn');
  });

  it('ignores keys without a lease', async () => {
    await using fixture = new EtcdFixture(server);
    const { backend } = await fixture.client();
    await server.ctl('put', `interlock/${fixture.key}/stray`, 'x');
    const grant = granted(await backend.claim(fixture.claim({ queue: true })));
    const place = waiting(await backend.claim(fixture.claim({ queue: true })));
    await backend.release(grant);
    granted(await place.retry());
    await server.ctl('del', `interlock/${fixture.key}/stray`);
  });
});
